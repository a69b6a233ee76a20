"""The programs that the self-test starts. Each reads and writes files in its working directory."""
