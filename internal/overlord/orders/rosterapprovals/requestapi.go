package rosterapprovals

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/mask"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/roster"
	"dominion/internal/work/approval"
	"dominion/internal/work/job"
	"dominion/target"
)

const (
	// MaxRequest is the size of the service's largest message in bytes.
	MaxRequest = 2 << 20
	maxOpen    = 20   // One author has so many open requests.
	maxKept    = 2000 // And so many of the last two days.
	filePiece  = 1 << 20
)

// AskApproval implements RosterServiceHandler.
func (k *Keeper) AskApproval(ctx context.Context, req *apipb.ApprovalRequest) (*apipb.ApprovalRequest, error) {
	now, c, v := time.Now(), caller.From(ctx), k.newest()
	m := &apipb.ApprovalRequest{
		Evidence: req.Evidence, Call: req.Call, Schedule: req.Schedule, Comment: req.Comment,
		CreatedMs: now.UnixMilli(), ExpiresMs: now.Add(roster.MaxWait).UnixMilli(),
	}
	opened, err := k.assess(m, v)
	if err != nil {
		return nil, err
	} else if opened.Author != c.Name {
		return nil, call.Errorf(call.Denied, "the request was signed by %s, but sent by %s", opened.Author, c.Identity)
	}
	if opened.Kind == roster.Right {
		if err := k.checkRightInPolicy(c.Subject(), opened.Evidence); err != nil {
			return nil, err
		}
	}
	summarize(m, opened)
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	r := &request{id: opened.ID(), evidence: opened.Evidence, isSaved: true}
	r.noteJudged(opened, v)
	if known := k.requests.all[r.id]; known != nil {
		return withoutWork(known.stored), nil
	}
	if err := k.checkNotRestored(v, opened.Evidence, opened.Order); err != nil {
		return nil, err
	}
	if err = k.checkShareLocked(c.Name); err == nil && m.Call != nil {
		_, err = k.planLocked(ctx, r, m)
	}
	if err == nil {
		err = k.saveRequest(ctx, r.id, m, &auditpb.Record{Actor: c.Actor(), Action: "request", Detail: m.Summary})
	}
	if err != nil {
		r.files.End()
		return nil, err
	}
	k.useLocked(r, m)
	return withoutWork(m), nil
}

// summarize leaves the arguments out, since the text goes to alerts and stays on the log.
// The audit log gets the arguments only if the order starts.
func summarize(m *apipb.ApprovalRequest, r *approval.Request) {
	switch r.Kind {
	case roster.Order:
		m.Job, m.ExpiresMs = r.Order.Job.String(), min(m.ExpiresMs, r.Order.Expiry.UnixMilli())
		m.Summary = r.Method + " on " + target.Fold(r.Names)
	case roster.Schedule:
		m.Summary = "the schedule " + r.Schedule.Name + " on " + r.Schedule.DescribeTarget()
	default:
		m.ExpiresMs = min(m.ExpiresMs, r.UntilMs)
		length := phrase.Duration(time.Duration(r.UntilMs-r.FromMs) * time.Millisecond)
		m.Summary = fmt.Sprintf("%s of %.100s on %s", length, r.Methods, r.Targets)
	}
	m.Summary = truncate.Line(m.Summary, 300)
}

func (k *Keeper) checkShareLocked(author string) error {
	open, kept := 0, 0
	for _, r := range k.requests.all {
		if r.evidence.Author != author {
			continue
		}
		if kept++; r.stored.State == roster.Waiting {
			open++
		}
	}
	if open >= maxOpen || kept >= maxKept {
		return call.Errorf(call.TooMany, "%s has too many requests: %d pending, and %d in the last two days; see: "+
			"dominion approve",
			author, open, kept)
	}
	return nil
}

// selectLocked returns the caller's requests whose id begins with a word, or whose job it is, oldest first.
func (k *Keeper) selectLocked(ctx context.Context, word string) (found []*request) {
	c := caller.From(ctx)
	for id, r := range k.requests.all {
		if (strings.HasPrefix(id, word) || word == r.stored.Job) &&
			(c.Local || c.Name == r.evidence.Author || slices.Contains(r.stored.Approvers, c.Name)) {
			found = append(found, r)
		}
	}
	slices.SortFunc(found, func(a, b *request) int {
		return cmp.Or(cmp.Compare(a.stored.CreatedMs, b.stored.CreatedMs), cmp.Compare(a.id, b.id))
	})
	return found
}

func (k *Keeper) findLocked(ctx context.Context, word string) (*request, error) {
	found := k.selectLocked(ctx, word)
	if len(found) > 1 || word == "" {
		return nil, call.Errorf(call.Invalid, "%.40q is too short to identify one request; see: dominion approve", word)
	} else if len(found) == 0 && (k.Parent != nil || len(k.Fleet.Subs()) > 0) {
		return nil, call.Errorf(call.NotFound, "no request %.40q was found for you at the overlord %s; if it was "+
			"made at another overlord, add --overlord with its address; the request's event names that overlord: "+
			"dominion events --open", word, k.Config.Name)
	} else if len(found) == 0 {
		return nil, call.Errorf(call.NotFound, "no request %.40q was found for you; see: dominion approve", word)
	}
	return found[0], nil
}

// ListRequests implements RosterServiceHandler.
func (k *Keeper) ListRequests(
	ctx context.Context, req *apipb.ListRequestsRequest,
) (*apipb.ListRequestsResponse, error) {
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	if _, err := k.findLocked(ctx, req.Id); err != nil && (req.Id != "" || req.Whole) {
		return nil, err
	}
	out := new(apipb.ListRequestsResponse)
	for _, r := range k.selectLocked(ctx, req.Id) {
		if r.isOpen() && k.isVoidedByRemoval(r) { // A command that is repeated at once must not join it.
			k.closeLocked(ctx, r, k.Actor(), roster.Ended, whyRemoved)
		}
		if req.Id != "" && caller.From(ctx).Name == r.evidence.Author {
			r.awaited = time.Now()
		}
		if out.Requests = append(out.Requests, withoutWork(r.stored)); req.Whole {
			out.Requests[0] = r.stored
		}
	}
	return out, nil
}

// AnswerRequest implements RosterServiceHandler.
func (k *Keeper) AnswerRequest(ctx context.Context, req *apipb.AnswerRequestRequest) (*apipb.ApprovalRequest, error) {
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	r, err := k.findLocked(ctx, req.Id)
	switch c := caller.From(ctx); {
	case err != nil:
	case r.stored.State == roster.Started || k.hasStarted(ctx, r):
		err = call.Errorf(call.Conflict, "the request's order has already started; to stop it: dominion job "+
			"cancel %s", r.stored.Job)
	case !r.isOpen() || len(req.Approval) > 0 && r.stored.State != roster.Waiting:
		err = call.Errorf(call.Conflict, "the request %s is no longer pending: %s", r.id, r.stored.Detail)
	case len(req.Approval) > 0:
		err = k.approveLocked(ctx, r, req.Approval)
	default:
		detail := map[bool]string{true: "withdrawn by ", false: "rejected by "}[c.Name == r.evidence.Author] + c.Name
		if reason := truncate.Line(mask.Text(req.Reason), call.MaxComment); reason != "" {
			detail += ": " + reason
		}
		if r.evidence.Kind == roster.Schedule && r.stored.State == roster.Approved {
			err = k.rejectScheduleLocked(ctx, r, c.Actor(), detail)
		} else {
			k.closeLocked(ctx, r, c.Actor(), roster.Rejected, detail)
		}
	}
	if err != nil {
		return nil, err
	}
	return withoutWork(r.stored), nil
}

func (k *Keeper) approveLocked(ctx context.Context, r *request, signature []byte) error {
	c, v := caller.From(ctx), k.newest()
	e, err := r.evidence.WithApproval(signature)
	switch {
	case err != nil:
		return call.Errorf(call.Invalid, "%v", err)
	case v == nil || v.ListApprovals(e)[c.Name] == nil:
		return call.Errorf(call.Denied, "an approval must be signed with your own key from the roster, and you "+
			"cannot approve your own request")
	case v.ListApprovals(r.evidence)[c.Name] != nil:
		return nil
	}
	m := proto.CloneOf(r.stored)
	m.Evidence = e.Encoded
	if _, err := k.assess(m, v); err != nil {
		return err
	}
	record := &auditpb.Record{Actor: c.Actor(), Action: "request.approved", Detail: m.Summary}
	if err := k.saveRequest(ctx, r.id, m, record); err != nil {
		return err
	}
	r.evidence = e
	k.useLocked(r, m)
	return nil
}

// ReadRequestFile implements RosterServiceHandler.
func (k *Keeper) ReadRequestFile(
	ctx context.Context, req *apipb.ReadRequestFileRequest,
) (*apipb.ReadRequestFileResponse, error) {
	digest, err := blob.ParseDigest(req.Digest)
	if err != nil || req.Offset < 0 {
		return nil, call.Errorf(call.Invalid, "a valid digest and offset are required")
	}
	copies, order, err := k.findFiles(ctx, req.Id)
	if err != nil {
		return nil, err
	}
	f, _, err := copies.Open(ctx, caller.From(ctx).Identity, digest, order)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := f.Seek(req.Offset, io.SeekStart); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	data, err := io.ReadAll(io.LimitReader(f, filePiece))
	return &apipb.ReadRequestFileResponse{Data: data}, err
}

func (k *Keeper) findFiles(ctx context.Context, id string) (_ files.Copies, order string, _ error) {
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	r, err := k.findLocked(ctx, id)
	if err != nil {
		return nil, "", err
	}
	return r.files, r.stored.Job, nil
}

// AdmitOrder refuses an order as a whole that the roster denies on a machine, or whose request was rejected.
func (k *Keeper) AdmitOrder(ctx context.Context, p *job.Plan) error {
	if k.newest() == nil {
		return nil
	}
	signer, _ := k.Trust.VerifyRaw([][]byte{p.Signed.Cert}, time.Time{}) // The order was just verified.
	req, claim := p.PolicyRequest(), roster.Bind(p.Evidence, roster.Order, p.Signed.Order, signer.Leaf)
	verdict := k.judge.Now().AskRoster(&recheck.Work{
		Operator: p.Operator, Claim: claim, Rights: req.Calls, Count: req.Count, Starts: req.At, Machines: p.Machines(),
	})
	err, stages := verdict.Err(), ""
	if p.Rollout != nil {
		stages = p.Rollout.Rules.String()
	}
	if claim.Evidence != nil && (claim.Stages != stages || claim.DuringMaintenance != p.DuringMaintenance) {
		err = call.Errorf(call.Denied, "the stages or --during-maintenance differ from what was signed")
	}
	for e := claim.Evidence; e != nil; e = e.Right {
		err = cmp.Or(k.checkNotRestored(k.newest(), e, p.Order), err)
		if why, is := k.Access.EndedRequests.Load(e.ID()); is {
			err = call.Errorf(call.Denied, "the request %s is no longer valid: %s", e.ID(), why)
		}
	}
	if err != nil {
		k.Access.AuditDenied(ctx, caller.From(ctx), p.Order.Method, p.Order.Job.String(), call.DetailOf(err))
		return err
	}
	k.backdate(p, claim.Evidence)
	if verdict.IsEmergency {
		return k.raiseEmergency(ctx, p, claim)
	}
	return nil
}

// backdate makes an order that has waited for its approval as old as its request. e may be nil.
func (k *Keeper) backdate(p *job.Plan, e *roster.Evidence) {
	if e == nil || p.Order.Timed() {
		return
	}
	if createdMs, isKnown := k.requests.created.Load(e.ID()); isKnown {
		p.DueUs = min(p.DueUs, time.UnixMilli(createdMs.(int64)).UnixMicro())
	}
}
