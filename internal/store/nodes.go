package store

import (
	"context"
	"slices"
	"strings"
	"time"

	"dominion/internal/provision"
	"dominion/internal/store/column"
	"dominion/internal/store/scan"
	"dominion/internal/trust/seal"
)

var nodeColumns = column.List[provision.Node](func(n *provision.Node) []column.Column {
	return []column.Column{
		column.Of("name", &n.Name),
		column.Of("hwaddr", &n.HWAddr),
		column.Of("grp", &n.Group),
		column.Of("vnfs", &n.VNFS),
		column.Of("enabled", column.Flag(&n.Enabled)),
		column.Of("debug", &n.Debug),
		column.Of("boot", (*string)(&n.Boot)),
		column.Of("description", &n.Description),
		column.Of("created_ms", column.Time(&n.Created)),
		column.Of("source", column.Address(&n.Source)),
		column.Of("approved_ms", column.Time(&n.Approved)),
		column.Of("approved_by", &n.ApprovedBy),
		column.Of("address", column.Address(&n.Addr)),
		column.Of("state", &n.State),
		column.Of("contact_ms", column.Time(&n.Contact)),
		column.Of("script", &n.Script),
		column.Of("failure", &n.Failure),
		column.Of("claim", column.Address(&n.Claim)),
		column.Of("claim_ms", column.Time(&n.ClaimAt)),
		column.Of("ended_state", &n.Ended.State),
		column.Of("ended_ms", column.Time(&n.Ended.At)),
		column.Of("ended_exit", &n.Ended.Exit),
		column.Of("ended_took", column.Duration(&n.Ended.Took)),
		column.Of("ended_detail", &n.Ended.Detail),
		column.Of("other_macs", column.Words(&n.OtherMACs)),
		column.Of("ip", column.Address(&n.IP)),
		column.Of("failures", &n.Failures),
		column.Of("failure_reason", &n.FailureReason),
		column.Of("installed_ms", column.Time(&n.Installed)),
		column.Of("bmc", &n.BMC.URL),
		column.Of("bmc_user", &n.BMC.User),
		column.Of("bmc_pin", &n.BMC.Pin),
		column.Of("bmc_password", &n.BMC.Password),
		column.Of("card_ips", column.Words(&n.CardIPs)),
		column.Of("asked_key", &n.AskedKey),
		column.Of("was_provisioned", column.Flag(&n.WasProvisioned)),
	}
})

// findNode returns the node that the rest of a query selects, with its Key.
func (r *Reader) findNode(ctx context.Context, what, rest, value string) (provision.Node, error) {
	n, err := scan.One(ctx, r.q, nodeColumns.Scan, what, nodeColumns.Selection()+" FROM provision_nodes "+rest, value)
	if err != nil {
		return n, err
	}
	nodes := []provision.Node{n}
	err = r.addKeys(ctx, nodes)
	return nodes[0], err
}

// addKeys sets the Key of the nodes whose boot depends on it.
func (r *Reader) addKeys(ctx context.Context, nodes []provision.Node) error {
	var names []string
	for i := range nodes {
		if nodes[i].DependsOnKey() {
			names = append(names, nodes[i].Name)
		}
	}
	keys, err := r.EnrolledKeys(ctx, names)
	for i := range nodes {
		nodes[i].Key = keys[nodes[i].Name]
	}
	return err
}

// SealKey returns the key for the passwords of BMCs. All hosts of the overlord have it, and the database lacks it.
func (db *DB) SealKey() seal.Key { return db.sealKey }

// SaveNode creates or replaces a node by name. It fails if another node has one of its MAC addresses.
func (tx *Tx) SaveNode(ctx context.Context, n provision.Node) error {
	if err := tx.upsert(ctx, "provision_nodes", "name", nodeColumns(&n)); err != nil {
		return err
	}
	if err := tx.deleteMACs(ctx, n.Name); err != nil {
		return err
	}
	for _, hw := range n.MACs() {
		if err := tx.exec(ctx, "INSERT INTO provision_macs (mac, node) VALUES ($1, $2)", hw, n.Name); err != nil {
			return err
		}
	}
	return nil
}

func (tx *Tx) deleteMACs(ctx context.Context, node string) error {
	return tx.exec(ctx, "DELETE FROM provision_macs WHERE node = $1", node)
}

// DeleteNode removes a node and its nonce. A missing node is no error.
func (tx *Tx) DeleteNode(ctx context.Context, name string) error {
	if err := tx.DeleteNonce(ctx, name); err != nil {
		return err
	}
	if err := tx.deleteMACs(ctx, name); err != nil {
		return err
	}
	return tx.exec(ctx, "DELETE FROM provision_nodes WHERE name = $1", name)
}

// Node returns one node.
func (r *Reader) Node(ctx context.Context, name string) (provision.Node, error) {
	return r.findNode(ctx, "node "+name, "WHERE name = $1", name)
}

// NodeOf returns the node that has a MAC address, on any of its cards.
func (r *Reader) NodeOf(ctx context.Context, hwaddr string) (provision.Node, error) {
	return r.findNode(ctx, "node of "+hwaddr, "WHERE name = (SELECT node FROM provision_macs WHERE mac = $1)", hwaddr)
}

// NodeAt returns the most recently seen approved node whose last contact came from address.
func (r *Reader) NodeAt(ctx context.Context, address string) (provision.Node, error) {
	return r.findNode(ctx, "node at "+address,
		"WHERE address = $1 AND approved_ms > 0 ORDER BY contact_ms DESC, name LIMIT 1", address)
}

// NodeCounts says how many nodes there are.
type NodeCounts struct {
	All     int64
	Held    int64 // not approved yet
	Claimed int64 // a second machine tried to boot as one of these
}

// NodeCounts counts nodes.
func (r *Reader) NodeCounts(ctx context.Context) (NodeCounts, error) {
	scanCounts := func(s scan.Row) (c NodeCounts, err error) { return c, s.Scan(&c.All, &c.Held, &c.Claimed) }
	return scan.One(ctx, r.q, scanCounts, "nodes",
		`SELECT count(*), coalesce(sum(CASE WHEN approved_ms = 0 THEN 1 ELSE 0 END), 0), coalesce(sum(CASE WHEN claim <> '' THEN 1 ELSE 0 END), 0)
		FROM provision_nodes`)
}

// Nodes returns every node, sorted by name.
func (r *Reader) Nodes(ctx context.Context) ([]provision.Node, error) {
	nodes, err := scan.All(ctx, r.q, nodeColumns.Scan, nodeColumns.Selection()+" FROM provision_nodes ORDER BY name")
	if err != nil {
		return nil, err
	}
	return nodes, r.addKeys(ctx, nodes)
}

// CountNodes returns how many nodes there are.
func (r *Reader) CountNodes(ctx context.Context) (int, error) {
	n, err := scan.One(ctx, r.q, scan.Int, "nodes", "SELECT count(*) FROM provision_nodes")
	return int(n), err
}

// NodeNames returns the names of all nodes, sorted.
func (r *Reader) NodeNames(ctx context.Context) ([]string, error) {
	return scan.All(ctx, r.q, scan.Text, "SELECT name FROM provision_nodes ORDER BY name")
}

// HeldNodes counts the unapproved nodes; if source is set, only those that came from there.
func (r *Reader) HeldNodes(ctx context.Context, source string) (int, error) {
	query, args := "SELECT count(*) FROM provision_nodes WHERE approved_ms = 0", []any(nil)
	if source != "" {
		query, args = query+" AND source = $1", []any{source}
	}
	n, err := scan.One(ctx, r.q, scan.Int, "held nodes", query, args...)
	return int(n), err
}

// StaleNodes returns the names of the held nodes whose last contact was before since.
func (r *Reader) StaleNodes(ctx context.Context, since time.Time) ([]string, error) {
	return scan.All(ctx, r.q, scan.Text, "SELECT name FROM provision_nodes WHERE approved_ms = 0 AND contact_ms > 0 AND contact_ms < $1 ORDER BY name", column.Millis(since))
}

// UnusedApprovals returns the nodes to provision that an operator approved and that have not been seen since.
func (r *Reader) UnusedApprovals(ctx context.Context, by string) ([]string, error) {
	return scan.All(ctx, r.q, scan.Text, "SELECT name FROM provision_nodes WHERE approved_by = $1 AND boot = 'provision' AND contact_ms <= approved_ms ORDER BY name", by)
}

// DropPrimary clears the primary group of the nodes that have this one, unless keep reports true.
func (tx *Tx) DropPrimary(ctx context.Context, group string, keep func(name string) bool) error {
	return tx.DropPrimaries(ctx, []string{group}, func(_, name string) bool { return keep(name) })
}

// DropPrimaries is DropPrimary for several distinct groups. It calls keep in the order of the nodes' names.
func (tx *Tx) DropPrimaries(ctx context.Context, groups []string, keep func(group, name string) bool) error {
	type member struct{ name, group string }
	members, err := scan.Among(ctx, tx.q, func(s scan.Row) (m member, err error) {
		err = s.Scan(&m.name, &m.group)
		return m, err
	}, "SELECT name, grp FROM provision_nodes WHERE grp", groups)
	if err != nil {
		return err
	}

	slices.SortFunc(members, func(a, b member) int { return strings.Compare(a.name, b.name) })
	for _, m := range members {
		if keep(m.group, m.name) {
			continue
		}
		if err := tx.exec(ctx, "UPDATE provision_nodes SET grp = '' WHERE name = $1", m.name); err != nil {
			return err
		}
	}
	return nil
}

var nonceColumns = column.List[provision.Nonce](func(n *provision.Nonce) []column.Column {
	return []column.Column{
		column.Of("node", &n.Node),
		column.Of("hash", column.Hash(&n.Hash)),
		column.Of("source", column.Address(&n.Source)),
		column.Of("created_ms", column.Time(&n.Created)),
		column.Of("expires_ms", column.Time(&n.Expires)),
		column.Of("claimed_ms", column.Time(&n.Claimed)),
		column.Of("token", &n.Token),
		column.Of("used_ms", column.Time(&n.Used)),
		column.Of("cards", column.Words(&n.Cards)),
		column.Of("failures", &n.Failures),
		column.Of("outcome", &n.Outcome),
	}
})

// PutNonce stores a node's nonce, replacing the old one.
func (tx *Tx) PutNonce(ctx context.Context, n provision.Nonce) error {
	return tx.upsert(ctx, "provision_nonces", "node", nonceColumns(&n))
}

// DeleteNonce withdraws a node's nonce. A missing one is no error.
func (tx *Tx) DeleteNonce(ctx context.Context, node string) error {
	return tx.exec(ctx, "DELETE FROM provision_nonces WHERE node = $1", node)
}

// UseNonce marks the nonce of a join token as used. A missing one is no error.
func (tx *Tx) UseNonce(ctx context.Context, token string, used time.Time) error {
	return tx.exec(ctx, "UPDATE provision_nonces SET used_ms = $1 WHERE token = $2 AND used_ms = 0",
		column.Millis(used), token)
}

// Nonce returns the nonce of a digest.
func (r *Reader) Nonce(ctx context.Context, hash []byte) (provision.Nonce, error) {
	return scan.One(ctx, r.q, nonceColumns.Scan, "nonce", nonceColumns.Selection()+" FROM provision_nonces WHERE hash = $1", hash)
}

// NonceOf returns the nonce of a node.
func (r *Reader) NonceOf(ctx context.Context, node string) (provision.Nonce, error) {
	return scan.One(ctx, r.q, nonceColumns.Scan, "nonce of "+node, nonceColumns.Selection()+" FROM provision_nonces WHERE node = $1", node)
}

// Nonces returns the nonces of all nodes, sorted by node.
func (r *Reader) Nonces(ctx context.Context) ([]provision.Nonce, error) {
	return scan.All(ctx, r.q, nonceColumns.Scan, nonceColumns.Selection()+" FROM provision_nonces ORDER BY node")
}

// NameTaken reports whether a machine or an overlord of that name was ever granted a certificate.
func (r *Reader) NameTaken(ctx context.Context, name string) (bool, error) {
	n, err := scan.One(ctx, r.q, scan.Int, "name", "SELECT count(*) FROM certs WHERE name = $1 AND role IN ('minion', 'overlord')", name)
	return n > 0, err
}
