"""Where the candidates of a recall come from: RAM, the files of the cold index, or rows."""
