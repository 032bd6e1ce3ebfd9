"""Queries for facts."""
