package minion

import (
	"context"
	"crypto"
	"encoding/base64"
	"encoding/json"
	"slices"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/func/funcd"
	oldmodules "dominion/internal/func/funcd/modules"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/funcface"
	"dominion/internal/minion/gatherer"
	"dominion/internal/modules/facts"
	"dominion/internal/modules/terminal"
	"dominion/internal/modules/tunnel"
	"dominion/internal/wire/stream"
	"dominion/internal/work/steps"
	"dominion/module"
)

// maxLogPage bounds the records in one answer of agent.log, in bytes before base64.
const maxLogPage = 512 << 10

// Modules returns every module of a minion: Builtin and the agent's own. agent.log shows own and signs it
// with key. Both may be nil if only the schemas are needed.
func Modules(own *audit.FileLog, key crypto.Signer) []module.Module {
	d := &daemon{launch: launch{cfg: settings{checks: Checks{}.plugins("")}}, own: own, key: key}
	return d.listModules(nil)
}

// listModules returns the modules that come with an agent. If only the schemas are needed, a is nil and d may be zero.
func (d *daemon) listModules(a *agent.Agent) []module.Module {
	if a == nil {
		return d.joinModules(nil, nil)
	}
	return d.joinModules(a, a.Table)
}

// joinModules is listModules. table returns the table that will be made of them.
func (d *daemon) joinModules(a *agent.Agent, table func() *module.Table) []module.Module {
	serve := func(context.Context, *module.Env, stream.Target) error { return agent.ErrNeedsStream }
	var funcFacts func() []funcd.Fact
	if a != nil {
		serve, funcFacts = a.ServeStream, func() []funcd.Fact { return funcface.ListFacts(a) }
	}
	old, err := funcd.Orders(oldmodules.All(d.embed.Fleet), table, funcFacts)
	if err != nil {
		panic(err) // a bug in the table of modules
	}
	streams := []module.Module{tunnel.Module(serve), terminal.Module(serve, d.recordings)}
	all := slices.Concat(Builtin, streams)
	for i := range all {
		if all[i].Name == facts.Module.Name && a != nil {
			all[i] = facts.NewModule(agent.Find[gatherer.Gatherer](a).Gather) // It adds the facts of the site.
		}
	}
	return append(all, old, d.site.Module(), d.track.Module(), d.cfg.checks.Module(), d.newAgentModule(a))
}

// newAgentModule returns the module "agent", with the methods of the parts.
func (d *daemon) newAgentModule(a *agent.Agent) module.Module {
	m := &agentModule{own: d.own, key: d.key}
	methods := []module.Method{
		module.Func("version", "Shows the agent's version.", module.Read, m.version, module.MethodOptions{}),
		module.Func("log", "Shows the machine's own signed log of what it ran.", module.Read, m.log, module.MethodOptions{}),
		module.Func("adopt", "Gives the machine its first roster; see dominion roster adopt.", module.Change,
			d.adopt, module.MethodOptions{}),
		declareExplain(),
		steps.Declare(),
	}
	for _, part := range d.listParts() {
		if part.Methods != nil {
			methods = append(methods, part.Methods(a)...)
		}
	}
	return module.Module{Name: "agent", Doc: "The agent itself.", Methods: methods}
}

type agentModule struct {
	own *audit.FileLog
	key crypto.Signer
}

type versionIn struct{}

// VersionOut is the output of agent.version.
type VersionOut struct {
	Version string `json:"version" doc:"version of the agent"`
}

func (m *agentModule) version(_ context.Context, env *module.Env, _ versionIn) (VersionOut, error) {
	return VersionOut{Version: env.Version}, nil
}

type logIn struct {
	From  int64 `json:"from" doc:"index of the first record" min:"0" default:"0"`
	Limit int   `json:"limit" doc:"maximum number of records" min:"1" max:"1000" default:"1000"`
}

// LogOut is the output of agent.log: a page of the log, and the head of the whole log at that moment.
// LogOut.Page and LogOut.SignedHead convert them for the checks of package audit.
type LogOut struct {
	From      int64    `json:"from" doc:"index of this page's first record; later than requested if older records are gone"`
	Before    string   `json:"before" doc:"the Merkle tree of the records before this page, in base64"`
	Records   []string `json:"records" doc:"the encoded records, which are the leaves of the Merkle tree, in base64"`
	Head      string   `json:"head" doc:"the log's id, number of records and Merkle root, as a string"`
	Signature string   `json:"signature" doc:"signature of head, made with this machine's key, in base64"`
	First     int64    `json:"first" doc:"index of the oldest record that is kept"`
}

func (m *agentModule) log(_ context.Context, _ *module.Env, in logIn) (LogOut, error) {
	if m.own == nil {
		return LogOut{}, call.Errorf(call.Unavailable, "this agent has no audit log")
	}
	// Take the head first. Records that are appended later are cut off the page.
	at := m.own.Checkpoint()
	head, err := audit.SignMinionHead(at, m.key)
	if err != nil {
		return LogOut{}, err
	}
	page, err := m.own.Read(in.From, in.Limit)
	if err != nil {
		return LogOut{}, err
	}
	out := LogOut{
		From: page.From, Before: base64.StdEncoding.EncodeToString(page.Before), Records: []string{},
		Head: head.Text, Signature: base64.StdEncoding.EncodeToString(head.Signature), First: m.own.First(),
	}
	size := 0
	for i, leaf := range page.Leaves {
		if size += len(leaf); page.From+int64(i) >= at.Size || i > 0 && size > maxLogPage {
			break
		}
		out.Records = append(out.Records, base64.StdEncoding.EncodeToString(leaf))
	}
	return out, nil
}

// ParseLogOut reads the output of agent.log, which comes from a machine that may
// lie. The error is a *call.Error with code Invalid.
func ParseLogOut(b []byte) (LogOut, error) {
	var o LogOut
	if err := json.Unmarshal(b, &o); err != nil {
		return LogOut{}, call.Errorf(call.Invalid, "output of agent.log: %v", err)
	}
	return o, nil
}

// Page returns the records for audit.Page.Check. The error is a *call.Error with code Invalid.
func (o LogOut) Page() (audit.Page, error) {
	p := audit.Page{From: o.From}
	var err error
	if p.Before, err = base64.StdEncoding.DecodeString(o.Before); err != nil {
		return audit.Page{}, call.Errorf(call.Invalid, "before: %v", err)
	}
	for i, r := range o.Records {
		leaf, err := base64.StdEncoding.DecodeString(r)
		if err != nil {
			return audit.Page{}, call.Errorf(call.Invalid, "record %d: %v", i, err)
		}
		p.Leaves = append(p.Leaves, leaf)
	}
	return p, nil
}

// SignedHead returns the head to be opened with the machine's public key. The
// error is a *call.Error with code Invalid.
func (o LogOut) SignedHead() (audit.MinionHead, error) {
	sig, err := base64.StdEncoding.DecodeString(o.Signature)
	if err != nil {
		return audit.MinionHead{}, call.Errorf(call.Invalid, "signature: %v", err)
	}
	return audit.MinionHead{Text: o.Head, Signature: sig}, nil
}
