"""The knowledge graph of each agent: ontology operations (changes), their log, and reads.

An entity has aspects (topics), which hold claims (facts); links connect entities. A proposal is an
operation that awaits approval.
"""
