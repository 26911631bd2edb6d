"""The retention policy: the rules that limit how long conversations and memories are kept."""
