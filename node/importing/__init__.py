"""`mnemesh import`: reads files and sends the items that the node does not have yet."""
