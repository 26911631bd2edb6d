"""Commands for data subject requests, such as access and erasure."""
