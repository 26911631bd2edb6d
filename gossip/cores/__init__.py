"""Protocol state machines without IO; clock and randomness are passed in."""
