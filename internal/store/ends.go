package store

import (
	"context"
	"time"

	"dominion/internal/pki"
)

// CertEnd is how long somebody's certificates last: from when the newest is valid, and
// until when the last of them is.
type CertEnd struct {
	Role, Name  string
	From, Until time.Time
}

// EndsQuery says whose certificates are looked for.
type EndsQuery struct {
	Now  time.Time
	Kept time.Duration // how long they are still given after their end
	Life time.Duration // certificates that were made for less are left out
}

// CertEnds returns whose certificates have ended or are near it, with less than 7/30 of their
// life left, and of all others the one that ends first. Renewals are due with a third left.
// Certificates that were revoked, or are not valid yet, do not count, nor does who was revoked
// and has got none since.
func (r *reader) CertEnds(ctx context.Context, q EndsQuery) ([]CertEnd, error) {
	scan := func(s scanner) (c CertEnd, err error) {
		return c, s.Scan(&c.Role, &c.Name, at{&c.From}, at{&c.Until})
	}
	return all(ctx, r.q, scan, `WITH newest AS (
			SELECT role, name, max(not_before_ms) AS begins, max(not_after_ms) AS ends FROM certs
			WHERE revoked_ms = 0 AND not_before_ms <= $1 AND not_after_ms > $2 AND not_after_ms - not_before_ms > $3
			GROUP BY role, name)
		SELECT role, name, begins, ends FROM newest WHERE NOT EXISTS (SELECT 1 FROM certs c WHERE c.role = newest.role AND c.name = newest.name
			AND c.revoked_ms > 0 AND c.reason <> '`+pki.Replaced+`' AND c.not_before_ms > newest.begins) AND ($1 - begins) * 30 > (ends - begins) * 23
		UNION SELECT role, name, begins, ends FROM (SELECT * FROM newest WHERE ends > $1 ORDER BY ends, role, name LIMIT 1) AS first
		ORDER BY ends, role, name`, ms(q.Now), ms(q.Now.Add(-q.Kept)), q.Life.Milliseconds())
}
