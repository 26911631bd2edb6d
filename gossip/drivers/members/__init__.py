"""Who the members are, which keys they have, and whether they are alive."""
