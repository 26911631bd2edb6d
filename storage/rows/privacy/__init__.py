"""Legal holds, restrictions and the register of data subject requests (GDPR)."""
