package policy

// Action is one row of the table of rights in docs/security.md: an administrative action, and the rights
// that all its effects require.
type Action struct {
	Name string   // in policies and on the audit log
	When string   // the case that the row covers; empty: any
	Also []string // rights that it needs beside Name
	Can  string   // its possible effects
}

// Rights returns all rights that the action needs.
func (a Action) Rights() []string { return append([]string{a.Name}, a.Also...) }

// The administrative actions.
var (
	CertSign            = Action{"cert.sign", "", nil, "lets a machine in that asks; with `--replace` under the name of another, which is revoked"}
	CertSignOverlord    = Action{"cert.sign", "for an overlord", []string{"overlord.add"}, "lets a sub-overlord in, which makes certificates for machines"}
	CertReject          = Action{"cert.reject", "", nil, "keeps a machine, operator or overlord out that asks"}
	CertRevoke          = Action{"cert.revoke", "", nil, "locks anybody out, operators too, and withdraws their tokens, approvals and waiting orders"}
	TokenCreate         = Action{"token.create", "", nil, "lets machines in; with `--replace` under the names of others, which are revoked"}
	TokenCreateOverlord = Action{"token.create", "for an overlord", []string{"overlord.add"}, "lets a sub-overlord in, or gives a standby host the overlord's keys"}
	TokenRevoke         = Action{"token.revoke", "", nil, "withdraws anybody's token"}
	OperatorAdd         = Action{"operator.add", "", nil, "makes or signs an operator of any name: all rights that any line gives"}
	MinionSet           = Action{"minion.set", "", nil, "makes the overlord dial any address; only the machine's own certificate opens a session there"}
	GroupsSet           = Action{"groups.set", "", nil, "widens each line that names a group to any machine, and steers other operators' orders to groups"}
	GroupsDelete        = Action{"groups.delete", "", nil, "makes each line that names the group allow nothing"}
	JobCancel           = Action{"job.cancel", "of another operator's job", nil, "stops it, also where it runs"}
	JobPause            = Action{"job.pause", "of another operator's rollout", nil, "holds its next stage"}
	JobResume           = Action{"job.resume", "of another operator's rollout", nil, "starts its next stage, as far as its own operator still may"}
	RulesSet            = Action{"rules.set", "", nil, "changes or silences the events of any group; rules run nothing"}
	AuditRedact         = Action{"audit.redact", "", nil, "hides what an order did; its method, its digest and the removal stay on the log"}
	MapBuild            = Action{"map.build", "", nil, "changes which machines orders reach through sub-overlords"}
	ClusterSet          = Action{"cluster.set", "", nil, "changes what confd answers, and sends its key and data to any machine as a candidate"}
	ClusterImport       = Action{"cluster.import", "", nil, "the same as `cluster.set`, for all data at once"}
	ClusterImportKey    = Action{"cluster.import", "with a key", []string{"cluster.key.rotate"}, "also chooses the key of confd"}
	ClusterExport       = Action{"cluster.export", "", nil, "shows the cluster's data, DRBD secrets included"}
	ClusterKeyShow      = Action{"cluster.key.show", "", nil, "shows the key of confd"}
	ClusterKeyRotate    = Action{"cluster.key.rotate", "", nil, "chooses and shows the key of confd"}
	NodeAdd             = Action{"node.add", "", []string{"token.create"}, "lets a machine in at each boot, in the place of one that has the name"}
	NodeApprove         = Action{"node.approve", "", []string{"token.create"}, "the same as `node.add`, also for a machine that was revoked"}
	NodeReplace         = Action{"node.replace", "", []string{"token.create"}, "gives a node's name to other hardware"}
	NodeSet             = Action{"node.set", "", nil, "keeps a node from booting, or chooses its capsule and what its scripts are told"}
	NodeSetProvision    = Action{"node.set", "with `boot=provision`", []string{"token.create"}, "gives the machine's name to whoever boots with its MAC address"}
	NodeSetGroup        = Action{"node.set", "with `group=`", []string{"groups.set"}, "changes the members of groups"}
	NodeDelete          = Action{"node.delete", "", nil, "keeps a node from booting under its name"}
)

// Actions returns the table.
func Actions() []Action {
	return []Action{
		CertSign, CertSignOverlord, CertReject, CertRevoke, TokenCreate, TokenCreateOverlord, TokenRevoke, OperatorAdd,
		MinionSet, GroupsSet, GroupsDelete, JobCancel, JobPause, JobResume, RulesSet, AuditRedact, MapBuild,
		ClusterSet, ClusterImport, ClusterImportKey, ClusterExport, ClusterKeyShow, ClusterKeyRotate,
		NodeAdd, NodeApprove, NodeReplace, NodeSet, NodeSetProvision, NodeSetGroup, NodeDelete,
	}
}
