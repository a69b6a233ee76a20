"""The engine, which is compiled from C#, and the means to call it."""
