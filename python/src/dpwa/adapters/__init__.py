"""Workers for the tensors of one library, with the two calls of the original dpwa."""
