name: mnemesh
description: Long-term memory in a mnemesh node, kept apart for each person
