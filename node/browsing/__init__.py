"""Looking around in what an agent may read: overviews, exact searches, changes and news."""
