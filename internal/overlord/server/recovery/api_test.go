package recovery

import (
	"slices"
	"testing"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

type request = apipb.RecoverRequest

func (o *site) tryRecover(r *request) (*apipb.RecoverResponse, error) {
	defer settle()
	out, err := o.Recover(o.asRoot(), r)
	if err != nil {
		return nil, err
	}
	return out, nil
}

func (o *site) mustRecover(r *request) *apipb.RecoverResponse {
	o.t.Helper()
	out, err := o.tryRecover(r)
	must(o.t, err)
	return out
}

// wantFault fails the store within a function, and wants that fault as the answer.
func (o *site) wantFault(within string, r *request) {
	o.t.Helper()
	o.faults.FailAll(within)
	defer o.faults.Mend()
	wantError(o.t, errorOf(o.tryRecover(r)), call.Unavailable, faulttest.Text)
}

func (o *site) makeToken() string {
	o.t.Helper()
	_, token, err := o.Registrar.CreateToken(o.t.Context(), "test", enrol.TokenSpec{Name: "web*"})
	must(o.t, err)
	return token.ID
}

// showLostLog lets a machine show a checkpoint of the first epoch that the log lacks.
func (o *site) showLostLog(machine string, size int64) {
	o.t.Helper()
	signer, err := audit.NewSigner(o.Storage.LogID(), o.Config.Name, o.Keys.LogKey)
	must(o.t, err)
	note, err := signer.Sign(audit.Checkpoint{LogID: o.Storage.LogID(), Size: size})
	must(o.t, err)
	must(o.t, errorOf(o.Storage.Head(o.t.Context(), machine, [][]byte{note})))
}

func TestRefusedRequestLeavesTheHold(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		token := o.makeToken()
		o.hold()
		remote := caller.With(t.Context(), caller.Caller{Identity: o.identity("operator/root")})
		wantError(t, errorOf(o.Recover(remote, &request{Confirm: true})), call.Denied, "only root")
		for text, r := range map[string]*request{
			"at a time":           {Confirm: true, Lists: slices.Repeat([][]byte{o.signList(1)}, pki.MaxHeldLists+1)},
			"bad revocation list": {Confirm: true, Lists: [][]byte{[]byte("damaged")}},
			"matches 0 held jobs": {Confirm: true, Keep: []string{token[:minKeep-1]}},
		} {
			wantError(t, errorOf(o.tryRecover(r)), call.Invalid, text)
		}
		if !o.Storage.Held() {
			t.Error("the hold has ended")
		}
	})
}

func TestConfirmationEndsWhatRootDoesNotKeep(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.enrol("minion/web1")
		keptJob, endedJob, keptToken := o.storeJob(), o.storeJob(), o.makeToken()
		o.makeToken()
		o.hold()
		for _, skip := range []bool{false, true} {
			out := o.mustRecover(&request{SkipLog: skip})
			if len(out.Jobs) != 2 || len(out.Tokens) != 2 || (out.Log == nil) != skip || out.Done || !o.Storage.Held() {
				t.Errorf("without a confirmation, and with SkipLog %v: %v", skip, out)
			}
		}

		confirm := &request{Confirm: true, Force: true, Keep: []string{keptJob.String(), keptToken[:7]}}
		o.faults.Sweep(t, "EndHold", func() error { return errorOf(o.tryRecover(confirm)) })
		for id, cancelled := range map[call.JobID]bool{keptJob: false, endedJob: true} {
			j, err := o.Storage.DB.Job(t.Context(), id)
			if err != nil || j.Cancelled.IsZero() == cancelled || !cancelled && len(o.Jobs.Table.Of(id)) != 1 {
				t.Errorf("a job was cancelled at %v, %v; want it cancelled: %v", j.Cancelled, err, cancelled)
			}
		}
		if unsent, err := o.Storage.DB.Unsent(t.Context(), keptJob); unsent != "" || err != nil {
			t.Errorf("unsent %q, %v; web1 may have got the order since the backup", unsent, err)
		}
		tokens, err := o.Registrar.Tokens(t.Context())
		if len(tokens) != 1 || tokens[0].ID != keptToken || o.Storage.Held() {
			t.Errorf("tokens %v, %v, held: %v; want %s alone", tokens, err, o.Storage.Held(), keptToken)
		}
	})
}

func TestFaultOfTheStoreLeavesTheHold(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.hold()
		confirm := &request{Confirm: true, Lists: [][]byte{o.signList(1, o.sign("operator/eve"))}}
		o.wantFault("uniteLists", confirm)
		o.enrol("minion/web1")
		for _, within := range []string{"Members", "HeldJobs", "TokensUsableAt", "(*Storage).Recover", "OpenIssuers"} {
			o.wantFault(within, confirm)
		}
		if !o.Storage.Held() {
			t.Error("the hold has ended")
		}
	})
}

func TestRepeatedConfirmationResumesJobsThatAFaultLeftHeld(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		o.enrol("minion/web1")
		id := o.storeJob()
		o.hold()
		o.wantFault("ResumeHeld", &request{Confirm: true, Force: true, Keep: []string{id.String()}})
		o.wantFault("ResumeHeld", &request{Confirm: true})
		if o.mustRecover(&request{Confirm: true}); len(o.Jobs.Table.Of(id)) != 1 {
			t.Error("the job that root kept does not go on")
		}
	})
}

// The few machines that have connected may be the revoked ones.
func TestHoldEndsOnlyOnceMostMachinesWereHeard(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		web1, web2 := o.enrol("minion/web1"), o.enrol("minion/web2")
		o.enrol("minion/web3")
		o.revoke("operator/eve")
		o.hold()
		wantError(t, errorOf(o.tryRecover(&request{Confirm: true})), call.Conflict, "no machine has connected")
		o.arrive(web1)
		wantError(t, errorOf(o.tryRecover(&request{Confirm: true})), call.Conflict, "only 1 of 3 machines")
		a := o.arrive(web2, o.signList(1))
		if out := o.mustRecover(&request{Confirm: true}); !out.Done || out.Unheard != "web3" || o.Storage.Held() {
			t.Errorf("Recover = %v; want it done without web3", out)
		}
		if a.calls[session.MethodCheckpoint] == 0 || a.calls[session.MethodLists] == 0 {
			t.Errorf("calls %v; want the machine shown the new epoch, and asked for its lists", a.calls)
		}
	})
}

func TestLateWitnessIsCoveredByAnotherConfirmation(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		recoverLog := func(confirm bool) (*apipb.AuditRecoverResponse, error) {
			defer settle()
			return o.RecoverLog(o.asRoot(), &apipb.AuditRecoverRequest{Confirm: confirm})
		}
		wantError(t, errorOf(recoverLog(true)), call.Conflict, "nothing to recover")
		o.showLostLog("web1", 100)
		if out, err := recoverLog(true); err != nil || !out.Done || out.Epoch != 1 || out.AbandonedSize != 100 {
			t.Errorf("RecoverLog = %v, %v", out, err)
		}
		o.showLostLog("web2", 200)
		o.wantNotices("according to web2")
		a := o.connect(o.enrol("minion/web2"))
		o.wantFault("AmendRecoveries", &request{Confirm: true})
		for _, confirm := range []bool{false, true} {
			out, err := recoverLog(confirm)
			shown := a.calls[session.MethodCheckpoint] > 0
			if err != nil || out.Done != confirm || out.Epoch != 1 || shown != confirm {
				t.Errorf("RecoverLog with confirm %v = %v, %v, and calls %v", confirm, out, err, a.calls)
			}
		}
		o.wantNotices()
	})
}
