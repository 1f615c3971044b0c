"""Clients with their default settings miss no record when offsets or leader epochs change their meaning."""
