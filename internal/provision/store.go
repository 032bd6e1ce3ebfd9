package provision

import (
	"context"
	"net/netip"
	"time"

	"dominion/api/auditpb"
)

// Store keeps nodes and nonces.
type Store interface {
	// Update runs fn in one transaction. If it returns nil, all changes are durable. If fn fails, nothing
	// is changed and Update returns that error.
	Update(ctx context.Context, fn func(tx Tx) error) error
	// View runs fn on what is committed.
	View(ctx context.Context, fn func(v View) error) error
}

// View reads.
type View interface {
	NodeView
	NonceView
}

// NodeView reads nodes. ok is false if there is none.
type NodeView interface {
	Node(name string) (n Node, ok bool, err error)
	// NodeOf finds a node by any of its MAC addresses.
	NodeOf(hwaddr string) (n Node, ok bool, err error)
	// NodeAt returns the most recently seen approved node whose last contact came from addr.
	NodeAt(addr netip.Addr) (n Node, ok bool, err error)
	Nodes() ([]Node, error) // sorted by name
}

// NonceView reads nonces. ok is false if there is none.
type NonceView interface {
	Nonce(hash [32]byte) (n Nonce, ok bool, err error)
	NonceOf(node string) (n Nonce, ok bool, err error)
	Nonces() ([]Nonce, error)
}

// Tx is one transaction.
type Tx interface {
	View
	NodeTx
	NonceTx
	RoomTx
	// Audit appends to the audit log.
	Audit(r *auditpb.Record) error
	// Alarm opens or closes the event that says that a node is stopped.
	Alarm(node string, open bool, text string) error
}

// NodeTx changes nodes.
type NodeTx interface {
	PutNode(n Node) error
	// DeleteNode removes a node with its nonce.
	DeleteNode(name string) error
	// EnrolledKey returns Node.Key for a name, which need not be that of a node.
	EnrolledKey(name string) (string, error)
	// Join adds nodes to a group, and creates the group if it is missing. Leave removes them from one
	// group, LeaveAll from all. All three are idempotent.
	Join(group string, nodes ...string) error
	Leave(group string, nodes ...string) error
	LeaveAll(nodes ...string) error
}

// NonceTx changes nonces; a node has one at most.
type NonceTx interface {
	PutNonce(n Nonce) error
	// DeleteNonce withdraws a node's nonce, and its join token if that is unused.
	DeleteNonce(node string) error
	// Booted returns the record of a node's boots, which outlasts their nonces. UpdateBooted changes it.
	Booted(node string) (Booted, error)
	UpdateBooted(node string, change func(*Booted)) error
}

// RoomTx has the queries for registering a new node.
type RoomTx interface {
	// Held counts nodes that are not approved: all of them, and those whose first
	// contact came from source.
	Held(source netip.Addr) (all, ofSource int, err error)
	// Stale returns the names of the held nodes whose last contact was before since.
	Stale(since time.Time) ([]string, error)
	// Count returns the number of nodes, and Names their names.
	Count() (int, error)
	Names() ([]string, error)
	// Taken reports whether a machine or an overlord ever had a certificate of this name.
	Taken(name string) (bool, error)
	// NeedsOperator reports whether no rule may approve a MAC address: because its node has once lost its approval by a
	// revocation, or because a restore has suspended the rules.
	NeedsOperator(hwaddr string) (bool, error)
}
