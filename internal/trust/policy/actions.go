package policy

import "slices"

// Action is one row of the table of rights in docs/reference/security.md: an administrative action, and the rights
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
	CertSign = Action{
		"cert.sign", "", nil,
		"admits a waiting machine; with `--replace`, revokes the existing machine of that name",
	}
	CertSignOverlord = Action{
		"cert.sign", "for an overlord",
		[]string{"overlord.add"},
		"admits a sub-overlord, which issues certificates for machines",
	}
	CertReject = Action{"cert.reject", "", nil, "rejects a waiting machine, operator or overlord"}
	CertRevoke = Action{
		"cert.revoke", "", nil,
		"locks out any machine or operator, and withdraws their tokens, enrolments and waiting orders",
	}
	TokenCreate         = Action{"token.create", "", nil, "admits machines; with `--replace`, revokes existing machines with the same names"}
	TokenCreateOverlord = Action{"token.create", "for an overlord", []string{"overlord.add"}, "admits a sub-overlord, or gives a standby host the keys"}
	TokenCreateLabels   = Action{"token.create", "with `--label`", []string{"groups.set"}, "also labels the machines"}
	TokenRevoke         = Action{"token.revoke", "", nil, "withdraws anybody's token"}
	OperatorAdd         = Action{"operator.add", "", nil, "creates an operator of any name, so its holder can gain the rights of any policy line"}
	MinionSet           = Action{"minion.set", "", nil, "makes the overlord connect to any address; a session still " +
		"requires the machine's own certificate"}
	GroupsSet    = Action{"groups.set", "", nil, "can widen any policy line that names a group, and redirect other operators' orders"}
	LabelsSet    = Action{"groups.set", "for labels", nil, "changes labels, and so the groups, rights and orders that depend on them"}
	GroupsDelete = Action{"groups.delete", "", nil, "disables each policy line that names the group"}
	JobCancel    = Action{"job.cancel", "of another operator's job", nil, "cancels the job, including " +
		"running calls"}
	JobPause = Action{"job.pause", "of another operator's rollout", nil, "prevents the rollout's next " +
		"stage from starting"}
	JobResume = Action{"job.resume", "of another operator's rollout", nil, "starts the rollout's next " +
		"stage, if its operator still has the right"}
	RulesSet    = Action{"rules.set", "", nil, "changes or silences the events of any group; a rule cannot run a command"}
	AlertsSet   = Action{"overlord.alerts", "", nil, "redirects alerts; the overlord posts to any host"}
	Maintenance = Action{"overlord.maintenance", "on a machine", nil, "blocks changes to it, " +
		"silences its alerts, and drops its waiting orders"}
	CloseEvents = Action{"overlord.events", "on a machine", nil, "closes the machine's events about a " +
		"missing cleanup or a repeated run"}
	Move = Action{"overlord.move", "", nil, "announces any additional overlord address, which logins " +
		"and new machines then also try"}
	Schedules = Action{"overlord.schedules", "for another operator's schedule", nil, "stops or replaces " +
		"the schedule, and reads its arguments"}
	ShowPolicy  = Action{"overlord.policy", "for other operators", nil, "shows and tests the whole policy"}
	Readmit     = Action{"operator.add", "for single sign-on", nil, "readmits a revoked name, or frees it for another account"}
	BeginRoster = Action{"overlord.roster", "", nil, "proposes the first roster; only the roster's keepers can sign later versions"}
	AuditRedact = Action{"audit.redact", "", nil, "hides an order's arguments and output; the audit log keeps its " +
		"method, digest and the redaction"}
	MapBuild         = Action{"map.build", "", nil, "changes which machines Func's programs reach through sub-overlords"}
	MapConfirm       = Action{"map.build", "for `machines confirm`", nil, "gives a name, with its groups, to another machine"}
	ClusterSet       = Action{"cluster.set", "", nil, "changes what confd answers, and sends its key and data to any machine as a candidate"}
	ClusterImport    = Action{"cluster.import", "", nil, "the same as `cluster.set`, for all data at once"}
	ClusterImportKey = Action{"cluster.import", "with a key", []string{"cluster.key.rotate"}, "also sets the " +
		"confd key"}
	ClusterExport    = Action{"cluster.export", "", nil, "shows the cluster's data, DRBD secrets included"}
	ClusterKeyShow   = Action{"cluster.key.show", "", nil, "shows the confd key"}
	ClusterKeyRotate = Action{"cluster.key.rotate", "", nil, "sets and shows the confd key"}
	NodeAdd          = Action{"node.add", "", []string{"token.create"}, "admits a machine at each boot, " +
		"replacing any existing machine of that name"}
	NodeApprove = Action{"node.approve", "", []string{"token.create"}, "the same as `node.add`, also for a machine that was revoked"}
	NodeReplace = Action{"node.replace", "", []string{"token.create"}, "assigns a node's name to different " +
		"hardware"}
	NodeSet          = Action{"node.set", "", nil, "keeps a node from booting, or chooses its capsule and the input of its scripts"}
	NodeSetProvision = Action{"node.set", "with `boot=provision`", []string{"token.create"}, "assigns the node's name to any machine that has its MAC address"}
	NodeSetGroup     = Action{"node.set", "with `group=`", []string{"groups.set"}, "changes the members of groups"}
	NodeSetMAC       = Action{"node.set", "with `mac=`", []string{"node.replace", "token.create"}, "the same as `node.replace`"}
	NodeSetBMC       = Action{"node.set", "with `bmc=` or its keys", []string{"node.power"}, "makes the overlord connect to any address"}
	NodeImport       = Action{"node.import", "", []string{"node.add", "node.set", "node.replace", "token.create"}, "adds, changes and replaces many nodes"}
	NodePower        = Action{"node.power", "", nil, "cuts the power of any node that has a BMC"}
	NodeDelete       = Action{"node.delete", "", nil, "keeps a node from booting under its name"}
)

// Actions returns the table.
func Actions() []Action {
	return []Action{
		CertSign, CertSignOverlord, CertReject, CertRevoke, TokenCreate, TokenCreateOverlord, TokenCreateLabels, TokenRevoke, OperatorAdd,
		MinionSet, GroupsSet, LabelsSet, GroupsDelete, JobCancel, JobPause, JobResume, RulesSet, AuditRedact, MapBuild,
		ClusterSet, ClusterImport, ClusterImportKey, ClusterExport, ClusterKeyShow, ClusterKeyRotate,
		NodeAdd, NodeApprove, NodeReplace, NodeSet, NodeSetProvision, NodeSetGroup, NodeDelete,
		NodeSetMAC, NodeSetBMC, NodeImport, NodePower, AlertsSet, Maintenance, Move, Schedules, ShowPolicy, Readmit,
		BeginRoster, CloseEvents, MapConfirm,
	}
}

// IsAction reports whether a name is a right of the table.
func IsAction(name string) bool {
	return slices.ContainsFunc(Actions(), func(a Action) bool { return slices.Contains(a.Rights(), name) })
}
