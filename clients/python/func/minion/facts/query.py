"""Conditions on the facts of a machine."""

from __future__ import annotations


class Q:
    """Holds if all of its parts do, such as Q(os__icontains="debian"). Combine with &, | and ~."""

    def __init__(self, *parts: Q, **facts: object) -> None:
        self.items: list[object] = [*(q.query() for q in parts), *([name, value] for name, value in facts.items())]
        self.connector = "AND"

    def query(self) -> list[object]:
        """Return the form that is sent."""
        return [self.connector, self.items]

    def joined_by(self, connector: str) -> Q:
        """Return the same parts with AND or OR between them."""
        q = Q()
        q.connector, q.items = connector, self.items
        return q

    def __and__(self, other: Q) -> Q:
        return Q(self, other)

    def __or__(self, other: Q) -> Q:
        return Q(self, other).joined_by("OR")

    def __invert__(self) -> Q:
        q = Q()
        q.items = [["NOT", self.query()]]
        return q
