"""Commands for memory maps, embedding models, the pipeline, secrets and telemetry."""
