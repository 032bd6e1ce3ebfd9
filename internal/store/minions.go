package store

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"dominion/internal/store/column"
	"dominion/internal/store/scan"
)

// Minion is the inventory entry of an enrolled machine.
type Minion struct {
	Name         string
	Fingerprint  string // sha256:… of its key
	FirstSeen    time.Time
	LastSeen     time.Time // zero: never connected
	AgentVersion string
	Address      string // of its last session's peer
	DialAddress  string // host:port that the overlord dials; empty: the minion dials
	Facts        []byte // JSON; nil when there are none, or they were not asked for
	FactsAt      time.Time
	FactsDigest  []byte // SHA-256 of Facts; empty: none
	Away         string // why its last session ended, at LastSeen; empty: it is connected
}

const minionColumns = "name, fingerprint, first_seen_ms, last_seen_ms, agent_version, address, dial_address, facts_ms, facts_digest, away"

func scanMinion(s scan.Row) (Minion, error) {
	var m Minion
	err := s.Scan(&m.Name, &m.Fingerprint, column.Time(&m.FirstSeen), column.Time(&m.LastSeen), &m.AgentVersion, &m.Address, &m.DialAddress, column.Time(&m.FactsAt), &m.FactsDigest, &m.Away, &m.Facts)
	return m, err
}

// NoteMachine adds a machine to DB.ChangedMachines after the commit.
func (tx *Tx) NoteMachine(name string) { tx.machines = append(tx.machines, name) }

// PutMinion creates or replaces a machine's row.
func (tx *Tx) PutMinion(ctx context.Context, m Minion) error {
	tx.NoteMachine(m.Name)
	return tx.exec(ctx, "INSERT INTO minions ("+minionColumns+", facts) VALUES ("+column.Params(11)+`) ON CONFLICT (name) DO UPDATE SET
		fingerprint = excluded.fingerprint, first_seen_ms = excluded.first_seen_ms, last_seen_ms = excluded.last_seen_ms,
		agent_version = excluded.agent_version, address = excluded.address, dial_address = excluded.dial_address,
		facts_ms = excluded.facts_ms, facts_digest = excluded.facts_digest, away = excluded.away, facts = excluded.facts`,
		m.Name, m.Fingerprint, column.Millis(m.FirstSeen), column.Millis(m.LastSeen), m.AgentVersion, m.Address, m.DialAddress, column.Millis(m.FactsAt), column.NotNull(m.FactsDigest), m.Away, m.Facts)
}

// SeeMinion records the time, agent version and address of a known machine's session, and clears Away. The
// error wraps ErrNotFound if the machine is unknown.
func (tx *Tx) SeeMinion(ctx context.Context, name string, seen time.Time, agentVersion, address string) error {
	return tx.changed(ctx, "machine "+name, "UPDATE minions SET last_seen_ms = $1, agent_version = $2, address = $3, away = '' WHERE name = $4", column.Millis(seen), agentVersion, address, name)
}

// SetAgentVersion stores the version of a known machine that got no session.
func (tx *Tx) SetAgentVersion(ctx context.Context, name, version string) error {
	return tx.changed(ctx, "machine "+name, "UPDATE minions SET agent_version = $1 WHERE name = $2", version, name)
}

// PutFacts stores a known machine's facts, JSON, with their SHA-256.
func (tx *Tx) PutFacts(ctx context.Context, name string, gathered time.Time, digest, facts []byte) error {
	tx.NoteMachine(name)
	return tx.changed(ctx, "machine "+name, "UPDATE minions SET facts_ms = $1, facts_digest = $2, facts = $3 WHERE name = $4", column.Millis(gathered), column.NotNull(digest), facts, name)
}

// SetDialAddress stores the address at which the overlord dials a known machine; empty: none.
func (tx *Tx) SetDialAddress(ctx context.Context, name, address string) error {
	return tx.changed(ctx, "machine "+name, "UPDATE minions SET dial_address = $1 WHERE name = $2", address, name)
}

// DeleteMinion removes a machine. An unknown one is no error.
func (tx *Tx) DeleteMinion(ctx context.Context, name string) error {
	tx.NoteMachine(name)
	return tx.exec(ctx, "DELETE FROM minions WHERE name = $1", name)
}

// Minion returns one machine with its facts.
func (r *Reader) Minion(ctx context.Context, name string) (Minion, error) {
	return scan.One(ctx, r.q, scanMinion, "machine "+name,
		"SELECT "+minionColumns+", facts FROM minions WHERE name = $1", name)
}

// Minions returns every machine, sorted by name, with or without facts.
func (r *Reader) Minions(ctx context.Context, facts bool) ([]Minion, error) {
	return scan.All(ctx, r.q, scanMinion, selectMinions(facts)+" ORDER BY name")
}

// MinionsNamed returns the rows of some distinct machines, unordered. It reads many by the range of their names, so
// the result may have others from that range.
func (r *Reader) MinionsNamed(ctx context.Context, names []string, facts bool) ([]Minion, error) {
	if len(names) <= scan.MaxAmong {
		return scan.Among(ctx, r.q, scanMinion, selectMinions(facts)+" WHERE name", names)
	}
	query := selectMinions(facts) + " WHERE name >= $1 AND name <= $2"
	return scan.All(ctx, r.q, scanMinion, query, slices.Min(names), slices.Max(names))
}

func selectMinions(facts bool) string {
	if facts {
		return "SELECT " + minionColumns + ", facts FROM minions"
	}
	return "SELECT " + minionColumns + ", NULL FROM minions"
}

// Facts yields machines with their facts, unordered: those of a few names, or else all. Facts is nil for a machine that
// sent none.
func (r *Reader) Facts(ctx context.Context, names ...string) iter.Seq2[MachineFacts, error] {
	query, args := "SELECT name, facts FROM minions", []any(nil)
	if len(names) > 0 && len(names) <= scan.MaxAmong {
		query, args = scan.AppendIn(query+" WHERE name", names)
	}
	return scan.Each(ctx, r.q, func(s scan.Row) (MachineFacts, error) {
		var m MachineFacts
		err := s.Scan(&m.Name, &m.Facts)
		return m, err
	}, query, args...)
}

// MachineFacts is a machine with its facts, JSON.
type MachineFacts struct {
	Name  string
	Facts []byte
}

// changed runs a write, and returns an error that wraps ErrNotFound if it changed no row.
func (tx *Tx) changed(ctx context.Context, what, query string, args ...any) error {
	n, err := tx.execCount(ctx, query, args...)
	if err == nil && n == 0 {
		err = fmt.Errorf("%s: %w", what, ErrNotFound)
	}
	return err
}

// MinionLeft notes when and why a machine's session ended.
func (tx *Tx) MinionLeft(ctx context.Context, name string, when time.Time, why string) error {
	return tx.exec(ctx, "UPDATE minions SET last_seen_ms = $1, away = $2 WHERE name = $3", column.Millis(when), why, name)
}
