"""What `mnemesh import` does with the items that `node.importing` has read from files."""
