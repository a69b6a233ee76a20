"""State of the whole process: its rank, its options, its locks and its random number generators."""
