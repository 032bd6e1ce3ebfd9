// Package funcface is the part of an agent that serves programs written for Func. It gives package funcd the agent's
// methods, trust and log, and forwards the records of those calls to the overlords.
package funcface

import (
	"context"
	"encoding/json"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/func/funcd"
	oldmodules "dominion/internal/func/funcd/modules"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/gatherer"
	"dominion/internal/modules/hardware"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/work/maintenance"
)

// Stages of a record of a call on the Func face, MinionRecord.stage.
const (
	stageWhole = 0 // the call's only record
	stageBegun = 1
	stageEnded = 2
)

// maxFuncDetail limits the detail of such records, because they are sent to the overlord.
const maxFuncDetail = 512

// Options configure the part.
type Options struct {
	ACLDir           string     // ACLDir has the access lists. If it is empty, the face is off.
	OverlordOverride bool       // OverlordOverride lets the machine's overlords call everything.
	Own              forwardLog // Own is the agent's own log.
	Running          int        // Running and CallContext are those of funcd.Options.
	CallContext      func(context.Context) context.Context
}

// Part declares the part. Its value is a *funcd.Server, which the owner of the agent's port runs.
func Part(opt Options) agent.Part { return agent.Part{IsMachineOnly: true, Open: opt.open} }

func (o Options) open(a *agent.Agent) (agent.Hooks, error) {
	if o.ACLDir == "" {
		return agent.Hooks{}, nil
	}

	acl, report := funcd.OpenACL(o.ACLDir, a.Log()), newRecordsReport(o.Own)
	opt := funcd.Options{
		Machine: a.Name(), Version: a.Version(), Table: a.Table, Modules: oldmodules.All(nil), ACL: acl, Admit: a.AdmitAny,
		Record: funcRecorder{a, report}, Facts: func() []funcd.Fact { return ListFacts(a) }, Running: o.Running,
		Now: a.Now, Log: a.Log(), CallContext: o.CallContext, Enter: a.EnterFuncCall, AwaitQueue: a.AwaitQueue,
	}
	if o.OverlordOverride {
		opt.Override = a.IsOverlord
	}
	face, err := funcd.New(opt)
	if err != nil {
		return agent.Hooks{}, err
	}
	return agent.Hooks{Value: face, Reports: []*agent.Report{report}, Review: face.Recheck, Reload: acl.Reload}, nil
}

// ListFacts returns the facts that calls on the Func face may be guarded by.
func ListFacts(a *agent.Agent) []funcd.Fact {
	doc, _ := agent.Find[gatherer.Gatherer](a).Current()
	return ConvertFacts(doc)
}

// ConvertFacts converts gathered facts to Func's facts.
func ConvertFacts(doc []byte) []funcd.Fact {
	var m map[string]any
	if json.Unmarshal(doc, &m) != nil { // none have been gathered yet
		return nil
	}
	cpu, _ := hardware.Processors() // on error the fact is missing
	m["runlevel"], m["cpu_vendor"] = oldmodules.RunLevel(), cpu.Vendor
	return funcd.FactsOf(m)
}

// funcRecorder writes calls on the Func face to the machine's own log, and triggers their forwarding.
type funcRecorder struct {
	a      *agent.Agent
	report *agent.Report
}

// Begin implements funcd's recorder.
func (k funcRecorder) Begin(r funcd.Record) error {
	m := k.record(r, stageBegun)
	if r.Whole {
		m.Stage = stageWhole
	}
	if err := k.a.RecordStart(m, maintenance.Stops(r.Method, r.Reads)); err != nil {
		return err
	}
	k.a.Send(k.report)
	return nil
}

// End implements funcd's recorder. If the log fails, the record is queued, and no call starts until it is
// written.
func (k funcRecorder) End(r funcd.Record) {
	if err := k.a.RecordEnd(k.record(r, stageEnded)); err != nil {
		k.a.Log().Error("cannot record the result of a Func call in the audit log", "call_id", r.ID, "error", err)
	}
	k.a.Send(k.report)
}

// Refused implements funcd's recorder. It shares the rate limit of all refusals.
func (k funcRecorder) Refused(r funcd.Record) {
	before, ok := k.a.RecordRefusal(k.record(r, stageWhole))
	if !ok {
		return
	}
	k.a.Log().Info("func call refused", "caller", r.Caller, "address", r.Address, "method", truncate.Marked(r.Method, call.MaxMethod), "code", r.Code.String(),
		"detail", truncate.Marked(mask.Text(r.Detail), maxFuncDetail), "not_told_before", before)
	k.a.Send(k.report)
}

func (k funcRecorder) record(r funcd.Record, stage uint32) *auditpb.MinionRecord {
	return &auditpb.MinionRecord{
		TimeMs: k.a.Now().UnixMilli(), Job: r.ID[:], Method: truncate.Marked(r.Method, call.MaxMethod), ArgsDigest: r.Args, Code: uint32(r.Code),
		OutputSha256: r.Output, Detail: truncate.Marked(r.Detail, maxFuncDetail), Caller: r.Caller, Address: r.Address, Stage: stage,
	}
}
