"""Legal holds, restrictions, data subject requests (GDPR), and who has received texts."""
