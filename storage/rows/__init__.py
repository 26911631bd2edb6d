"""Functions on rows, in one folder for each subject; each takes the transaction first."""
