"""Only the queries for facts, which clients import from here."""
