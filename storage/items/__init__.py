"""Items: JSON objects under a key, with the paths into them and the conditions on them."""
