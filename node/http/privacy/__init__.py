"""Routes for compliance officers: legal holds, restrictions and data subject requests."""
