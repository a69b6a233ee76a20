"""State that belongs to the whole process: its rank, its machine's locks, its launcher and its random number generators."""
