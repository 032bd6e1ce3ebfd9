package overlordtest_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/client"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/roster/rostertest"
	"dominion/module"
)

var update = flag.Bool("update", false, "rewrite the table of rights in docs/reference/security.md")

func rowName(a policy.Action) string { return strings.TrimSpace(a.Name + " " + a.When) }

// attempt is one request, and the row of the table that it belongs to.
type attempt struct {
	row       policy.Action
	procedure string
	request   proto.Message
}

// attempts returns at least one request for each row, and for each procedure that changes anything.
func attempts(job string) []attempt {
	return []attempt{
		{policy.CertSign, "AdminService/SignCert", &apipb.SignCertRequest{Name: "web1"}},
		{policy.CertSignOverlord, "AdminService/SignCert", &apipb.SignCertRequest{Name: "overlord/dc1", Fingerprint: "sha256:0"}},
		{policy.OperatorAdd, "AdminService/SignCert", &apipb.SignCertRequest{Name: "operator/eve", Fingerprint: "sha256:0"}},
		{policy.OperatorAdd, "AdminService/AddOperator", &apipb.AddOperatorRequest{Name: "eve"}},
		{policy.CertReject, "AdminService/RejectCert", &apipb.RejectCertRequest{Name: "web2"}},
		{policy.CertRevoke, "AdminService/RevokeCert", &apipb.RevokeCertRequest{Name: "web1"}},
		{policy.CertRevoke, "RemovalService/RemoveMachines", &apipb.RemoveMachinesRequest{Machines: "web1"}},
		{policy.TokenCreate, "AdminService/CreateToken", &apipb.CreateTokenRequest{Name: "web*"}},
		{policy.TokenCreateOverlord, "AdminService/CreateToken", &apipb.CreateTokenRequest{Name: "dc1", Role: "overlord"}},
		{policy.TokenRevoke, "AdminService/RevokeToken", &apipb.RevokeTokenRequest{Id: "0"}},
		{policy.MinionSet, "FleetService/SetMinion", &apipb.SetMinionRequest{Name: "m01"}},
		{policy.GroupsSet, "FleetService/SetGroup", &apipb.SetGroupRequest{Name: "g", Members: "m01"}},
		{policy.GroupsSet, "GroupService/SetGroups", &apipb.SetGroupsRequest{
			Groups: []*apipb.SetGroupRequest{{Name: "g", Members: "m01"}},
		}},
		{policy.LabelsSet, "LabelService/SetLabels", &apipb.SetLabelsRequest{}},
		{policy.TokenCreateLabels, "AdminService/CreateToken", &apipb.CreateTokenRequest{
			Name: "web*", Labels: map[string]string{"env": "prod"},
		}},
		{policy.GroupsDelete, "FleetService/DeleteGroup", &apipb.DeleteGroupRequest{Name: "g"}},
		{policy.JobPause, "FleetService/Steer", &apipb.SteerRequest{Job: job, Pause: true}},
		{policy.JobResume, "FleetService/Steer", &apipb.SteerRequest{Job: job}},
		{policy.JobCancel, "FleetService/Cancel", &apipb.CancelRequest{Job: job}},
		{policy.MapBuild, "MapService/Build", nil},
		{policy.MapConfirm, "MapService/ConfirmName", &apipb.ConfirmNameRequest{Name: "m01", Site: "east"}},
		{policy.RulesSet, "RuleService/SetRules", &apipb.SignedRules{}},
		{policy.AlertsSet, "AlertService/SetDestination", &apipb.SetDestinationRequest{}},
		{policy.AlertsSet, "AlertService/RemoveDestination", &apipb.RemoveDestinationRequest{}},
		{policy.AlertsSet, "AlertService/TestDestination", nil},
		{policy.GroupsSet, "PreviewService/PreviewSetGroup", &apipb.SetGroupRequest{Name: "g", Members: "m01"}},
		{policy.GroupsDelete, "PreviewService/PreviewDeleteGroup", &apipb.DeleteGroupRequest{Name: "g"}},
		{policy.LabelsSet, "PreviewService/PreviewSetLabels", &apipb.SetLabelsRequest{}},
		{policy.RulesSet, "PreviewService/PreviewSetRules", &apipb.PreviewRulesRequest{}},
		{policy.AlertsSet, "PreviewService/PreviewSetDestination", &apipb.SetDestinationRequest{}},
		{policy.AlertsSet, "PreviewService/PreviewRemoveDestination", &apipb.RemoveDestinationRequest{}},
		{policy.Schedules, "PreviewService/PreviewStopSchedule", &apipb.StopScheduleRequest{Name: "roots"}},
		{policy.ShowPolicy, "PreviewService/PreviewPolicy", &apipb.PreviewPolicyRequest{}},
		{policy.CloseEvents, "CleanupService/CloseEvents", &apipb.CloseEventsRequest{Target: "m01"}},
		{policy.Move, "MoveService/AnnounceAddress", &apipb.AnnounceAddressRequest{Address: "127.0.0.1:1", DryRun: true}},
		{policy.Maintenance, "MaintenanceService/BeginMaintenance", &apipb.BeginMaintenanceRequest{Machines: "m01"}},
		{policy.Maintenance, "MaintenanceService/EndMaintenance", &apipb.EndMaintenanceRequest{Machines: "m01"}},
		{policy.Schedules, "ScheduleControlService/PauseSchedule", &apipb.PauseScheduleRequest{Name: "roots"}},
		{policy.AuditRedact, "ScheduleControlService/RedactSchedule", &apipb.RedactScheduleRequest{Name: "roots"}},
		{policy.Schedules, "ScheduleService/StopSchedule", &apipb.StopScheduleRequest{Name: "roots"}},
		{policy.Schedules, "ScheduleService/ListSchedules", &apipb.ListSchedulesRequest{Name: "roots", Steps: true}},
		{policy.ShowPolicy, "AccessService/ShowPolicy", &apipb.ShowPolicyRequest{Operator: "eve"}},
		{policy.ShowPolicy, "AccessService/CheckPolicy", &apipb.CheckPolicyRequest{Operator: "eve"}},
		{policy.BeginRoster, "RosterService/ProposeRoster", &apipb.SignedRoster{
			Version: rostertest.Seal(rostertest.First(roster.DigestOf(nil), "").Text).Encode(),
		}},
		{policy.Readmit, "AccessService/Readmit", &apipb.ReadmitRequest{Operator: "sso.eve"}},
		{policy.AuditRedact, "HistoryService/Redact", &apipb.RedactRequest{}},
		{policy.ClusterSet, "ClusterService/SetMaster", &apipb.ClusterSetMasterRequest{Node: "m01"}},
		{policy.ClusterSet, "ClusterService/SetCandidates", &apipb.ClusterSetCandidatesRequest{Nodes: []string{"m01"}}},
		{policy.ClusterSet, "ClusterService/SetNode", &apipb.ClusterSetNodeRequest{Node: "m01"}},
		{policy.ClusterSet, "ClusterService/RemoveNode", &apipb.ClusterRemoveNodeRequest{Node: "gone"}},
		{policy.ClusterSet, "ClusterService/AddInstance", &apipb.ClusterInstanceRequest{Name: "vm", Primary: new("m01")}},
		{policy.ClusterSet, "ClusterService/SetInstance", &apipb.ClusterInstanceRequest{Name: "vm"}},
		{policy.ClusterSet, "ClusterService/RemoveInstance", &apipb.ClusterRemoveInstanceRequest{Name: "vm"}},
		{policy.ClusterImport, "ClusterService/Import", &apipb.ClusterImportRequest{}},
		{policy.ClusterImportKey, "ClusterService/Import", &apipb.ClusterImportRequest{Key: bytes.Repeat([]byte("k"), 40)}},
		{policy.ClusterExport, "ClusterService/Export", &apipb.ClusterExportRequest{}},
		{policy.ClusterKeyShow, "ClusterService/ShowKey", &apipb.ClusterShowKeyRequest{}},
		{policy.ClusterKeyRotate, "ClusterService/RotateKey", &apipb.ClusterRotateKeyRequest{}},
		{policy.NodeAdd, "NodeService/AddNode", &apipb.AddNodeRequest{Name: "n2", Hwaddr: overlordtest.MAC2}},
		{policy.NodeApprove, "NodeService/ApproveNodes", &apipb.ApproveNodesRequest{Target: "m01"}},
		{policy.NodeReplace, "NodeService/ReplaceNode", &apipb.ReplaceNodeRequest{Name: "m01", By: "52:54:00:00:00:03"}},
		{policy.NodeSet, "NodeService/SetNodes", &apipb.SetNodesRequest{Target: "m01", Boot: new("local")}},
		{policy.NodeSetProvision, "NodeService/SetNodes", &apipb.SetNodesRequest{Target: "m01", Boot: new("provision")}},
		{policy.NodeSetGroup, "NodeService/SetNodes", &apipb.SetNodesRequest{Target: "m01", Group: new("web")}},
		{policy.NodeSetMAC, "NodeService/SetNodes", &apipb.SetNodesRequest{Target: "m01", Macs: new("52:54:00:00:00:04")}},
		{policy.NodeSetBMC, "NodeService/SetNodes", &apipb.SetNodesRequest{Target: "m01", Bmc: &apipb.BMCChange{Url: new("")}}},
		{policy.NodeImport, "NodeControlService/ImportNodes", &apipb.ImportNodesRequest{}},
		{policy.NodePower, "NodeControlService/Power", &apipb.PowerRequest{Target: "m01", Action: "status"}},
		{policy.NodePower, "PowerService/StreamPower", nil},
		{policy.NodeDelete, "NodeService/DeleteNodes", &apipb.DeleteNodesRequest{Target: "n2"}},
	}
}

// needNoAction are the procedures that only read, that carry orders, or that have a rule of their own.
const needNoAction = `EnrolService/Request FleetService/Status FleetService/Resolve FleetService/Minions FleetService/Modules
	FleetService/Ping FleetService/Call FleetService/RollOut FleetService/Watch FleetService/Jobs FleetService/Groups MapService/Map
	ClusterService/Show ClusterService/Instances AdminService/Certs AdminService/Tokens AdminService/Operators AdminService/RenewOperator
	AuditService/List AuditService/Verify AuditService/Head AuditService/Recover EventService/Events NodeService/Nodes NodeControlService/Boots
	WatcherService/Heartbeat TreeService/Summary TreeService/Resolve TreeService/Minions TreeService/Ping
	RuleService/Rules HistoryService/LateResults HistoryService/Recheck RecoveryService/Recover
	HistoryService/ReadOutput
	BackupService/RecordBackup ProofService/ProveRecord AlertService/Destinations LabelService/Labels
	MaintenanceService/ListMaintenance InventoryService/Inventory InventoryService/Changes ScheduleService/SetSchedule
	SignOnService/Provider SignOnService/SignOn RosterService/ReadRoster RosterService/ForgetRoster
	RosterService/RosterStates RosterService/AskApproval RosterService/ListRequests RosterService/AnswerRequest
	RosterService/ReadRequestFile RosterPreviewService/PreviewRoster PreviewService/PreviewSetSchedule
	PreviewService/PreviewStages
	ScheduleControlService/ResumeSchedule ScheduleControlService/PreviewRename CleanupService/ListRunningSteps
	OwnerService/FindOwners HealthService/ProbeServices HealthService/ShowReadRights FleetService/AwaitChange
	FleetService/AwaitSettled`

// denied makes the request as an operator, and reports whether the policy refused it.
func (a attempt) denied(t *testing.T, f *fleettest.Fleet, name string) bool {
	t.Helper()
	if a.procedure == "AlertService/TestDestination" {
		stream, err := dial(t, f, name).Alerts.TestDestination(t.Context(),
			&apipb.TestDestinationRequest{})
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		return !stream.Receive() && call.CodeOf(stream.Err()) == call.Denied
	}
	if a.procedure == "PowerService/StreamPower" {
		stream, err := dial(t, f, name).Power.StreamPower(t.Context(),
			&apipb.StreamPowerRequest{Nodes: []string{"m01"}, Action: "status"})
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		return !stream.Receive() && call.CodeOf(stream.Err()) == call.Denied
	}
	if a.request == nil { // the other stream
		_, err := dial(t, f, name).BuildMap(t.Context(), client.MapOptions{})
		return call.CodeOf(err) == call.Denied
	}
	body, err := proto.Marshal(a.request)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := overlordtest.HTTPClient(f, overlordtest.Operator(t, f, name)).Post("https://"+f.Address+"/dominion.v1."+a.procedure, "application/proto", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusForbidden
}

func TestEveryActionHasARow(t *testing.T) {
	t.Parallel()
	all := attempts("")
	for _, row := range policy.Actions() {
		if !slices.ContainsFunc(all, func(a attempt) bool { return rowName(a.row) == rowName(row) }) {
			t.Errorf("no request tries the row %q", rowName(row))
		}
	}
	known := strings.Fields(needNoAction)
	for _, a := range all {
		known = append(known, a.procedure)
		if !slices.ContainsFunc(policy.Actions(), func(row policy.Action) bool { return rowName(a.row) == rowName(row) }) {
			t.Errorf("policy.Actions lacks %q", rowName(a.row))
		}
	}
	var served []string
	protoregistry.GlobalFiles.RangeFilesByPackage("dominion.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for s, k := f.Services().Get(i), 0; k < s.Methods().Len(); k++ {
				served = append(served, fmt.Sprintf("%s/%s", s.Name(), s.Methods().Get(k).Name()))
			}
		}
		return true
	})
	slices.Sort(known)
	slices.Sort(served)
	if diff := cmp.Diff(slices.Compact(known), served); diff != "" {
		t.Errorf("each procedure needs a row and an attempt, or a place in needNoAction:\n%s", diff)
	}
}

// rightsScene has a machine that is away and is a node, two requests, a schedule, and a job that waits.
func rightsScene(t *testing.T, lines string) (s *overlordtest.Site, job string) {
	t.Helper()
	s = policed(t, lines+allow("alice", "test.ping")+"- {operators: '*', read: '*', targets: '*'}\n")
	for _, name := range []string{"m01", "web1", "web2"} {
		enrols(s, pki.Minion, name, "")
	}
	overlordtest.Do(t, s.Conn.Nodes.AddNode, &apipb.AddNodeRequest{Name: "m01", Hwaddr: overlordtest.MAC1})
	list, err := s.Conn.OneStep(t.Context(), "test.ping", struct{}{}, 0)
	c, badTarget := s.Conn.Target("none*", client.Options{})
	if err = errors.Join(err, badTarget); err == nil {
		_, err = c.SetSchedule(t.Context(), "roots", client.ScheduleTimes{Cron: "@monthly"}, list)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s, overlordtest.Order{Method: "test.ping", Args: "{}", Machines: []string{"m01"}, Wait: true}.Start(t, s.Fleet)
}

// Exactly the rights of a row are enough. All rights but one of them are not.
func TestRightsOfActions(t *testing.T) {
	t.Parallel()
	var every []string
	lines := ""
	for i, a := range attempts("") {
		every = append(every, a.row.Rights()...)
		lines += allow(fmt.Sprint("exactly", i), strings.Join(a.row.Rights(), ","))
	}
	slices.Sort(every)
	every = slices.Compact(every)
	for i, right := range every {
		lines += allow("without."+right, strings.Join(slices.Concat(every[:i], every[i+1:]), ","))
	}
	s, job := rightsScene(t, lines)
	for i, a := range attempts(job) {
		for _, right := range a.row.Rights() {
			if !a.denied(t, s.Fleet, "without."+right) {
				t.Errorf("%s (%s) passes without %s", rowName(a.row), a.procedure, right)
			}
		}
		if a.denied(t, s.Fleet, fmt.Sprint("exactly", i)) {
			t.Errorf("%s (%s) is denied with %v", rowName(a.row), a.procedure, a.row.Rights())
		}
	}
}

// "*" names no guarded word. On all machines it lets nobody in; on some it allows no action at all.
func TestStarLetsNobodyIn(t *testing.T) {
	t.Parallel()
	s, job := rightsScene(t, allow("all", "*")+"- {operators: some, methods: '*', targets: 'm*'}\n")
	before := overlordtest.Do(t, s.Conn.Admin.Certs, &apipb.CertsRequest{})
	guarded := regexp.MustCompile(`^(cert|token|operator|overlord|cluster\.key)\.|^audit\.redact$`)
	for _, a := range attempts(job) {
		if !a.denied(t, s.Fleet, "some") {
			t.Errorf("%s passes for an operator of some machines", rowName(a.row))
		}
		if got, want := a.denied(t, s.Fleet, "all"), slices.ContainsFunc(a.row.Rights(), guarded.MatchString); got != want {
			t.Errorf("%s: denied = %t; want %t", rowName(a.row), got, want)
		}
	}
	if after := overlordtest.Do(t, s.Conn.Admin.Certs, &apipb.CertsRequest{}); !proto.Equal(before, after) {
		t.Errorf("certificates and requests were %v, and are %v", before, after)
	}
	if tokens := overlordtest.Do(t, s.Conn.Admin.Tokens, &apipb.TokensRequest{}).Tokens; len(tokens) > 0 || strings.Contains(s.Metal(overlordtest.MAC1, "", nil).Boot(), "nonce") {
		t.Errorf("the node boots, or there are tokens: %v", tokens)
	}
}

func builtinMethods(t *testing.T) []module.Schema {
	t.Helper()
	table, err := module.NewTable(minion.Modules(nil, nil))
	if err != nil {
		t.Fatal(err)
	}
	return table.Schemas()
}

// orderAs signs an order without arguments for one machine, and returns the code of its refusal.
func orderAs(t *testing.T, fleet apipbconnect.FleetServiceClient, cert *tls.Certificate, method, machine string) call.Code {
	t.Helper()
	args := "{}"
	if method == client.MethodSteps { // A list needs the rights of its steps.
		args = `{"steps":[{"call":"agent.steps"}]}`
	}
	_, req := overlordtest.Order{Method: method, Args: args, Machines: []string{machine}, Confirmed: 1}.SignedBy(t, cert)
	stream, err := fleet.Call(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if stream.Receive() {
		return call.OK
	}
	return overlordtest.CodeOf(stream.Err())
}

// Each method needs its own name on that machine, and no other right. No machine is connected, so
// nothing runs.
func TestRightsOfMethods(t *testing.T) {
	t.Parallel()
	methods, lines := builtinMethods(t), "- {operators: star, methods: '*', targets: m01}\n"
	for i, m := range methods {
		lines += fmt.Sprintf("- {operators: op%d, methods: %s, targets: m01}\n", i, m.Name)
	}
	s := policed(t, lines)
	star := overlordtest.Operator(t, s.Fleet, "star")
	starFleet := overlordtest.FleetClient(s.Fleet, star)
	for i, m := range methods {
		cert := overlordtest.Operator(t, s.Fleet, fmt.Sprint("op", i))
		fleet, other := overlordtest.FleetClient(s.Fleet, cert), methods[(i+1)%len(methods)].Name
		if code := orderAs(t, fleet, cert, m.Name, "m01"); code != call.OK && code != call.Invalid { // it may want arguments
			t.Errorf("%s with exactly that right: %s", m.Name, code)
		}
		if code := orderAs(t, fleet, cert, other, "m01"); code != call.Denied {
			t.Errorf("%s with the right %s: %s", other, m.Name, code)
		}
		if code := orderAs(t, starFleet, star, m.Name, "m02"); code != call.Denied {
			t.Errorf("%s on another machine: %s", m.Name, code)
		}
	}
}

func rightsTables(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("| action | effect | also needs |\n|---|---|---|\n")
	for _, a := range policy.Actions() {
		also := ""
		if len(a.Also) > 0 {
			also = "`" + strings.Join(a.Also, "`, `") + "` "
		}
		fmt.Fprintf(&b, "| %s | %s | %s|\n", strings.TrimSpace("`"+a.Name+"` "+a.When), a.Can, also)
	}
	byPower := make(map[policy.Power][]string)
	for _, m := range builtinMethods(t) {
		reads := m.Effect == module.Read
		power := policy.PowerOf(m.Name, reads)
		if strings.HasPrefix(m.Name, "func.") && power == policy.PowerOf("func.any", reads) {
			continue // funcRule covers it
		}
		byPower[power] = append(byPower[power], "`"+m.Name+"`")
	}
	if missing := byPower[""]; len(missing) > 0 {
		t.Errorf("internal/trust/policy/powers.go lacks %v", missing)
	}
	funcRule := map[policy.Power]string{
		policy.Root: "and each method of `func` that changes something",
		policy.Look: "and the other methods of `func`",
	}
	b.WriteString("\nOn a machine, a caller can:\n\n")
	for _, power := range []policy.Power{policy.Root, policy.Secrets, policy.Disturb, policy.Look} {
		line := "* **" + string(power) + "**:"
		for _, word := range append(byPower[power], strings.Fields(funcRule[power])...) {
			if len(line)+1+len(word) > 120 {
				b.WriteString(line + "\n")
				line = " "
			}
			line += " " + word
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}

func TestRightsPage(t *testing.T) {
	t.Parallel()
	const page = "../../../docs/reference/security.md"
	const begin, end = "<!-- make generate writes these tables from package policy -->\n\n", "\n<!-- end of the tables -->"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, _ := strings.Cut(string(text), begin)
	have, tail, found := strings.Cut(rest, end)
	switch want := rightsTables(t); {
	case found && *update:
		if err := os.WriteFile(page, []byte(head+begin+want+end+tail), 0o644); err != nil {
			t.Fatal(err)
		}
	case have != want:
		t.Errorf("%s is out of date; run make generate:\n%s", page, cmp.Diff(have, want))
	}
}
