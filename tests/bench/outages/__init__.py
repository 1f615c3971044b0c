"""What applications see while one node of three is slow, cut off or gone. README.md describes the cases."""
