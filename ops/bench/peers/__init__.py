"""mnemesh beside other stores: the same texts, embedder and durability, text in and hits out."""
