package scheduler

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	gocmp "github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/overlord/access"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/core"
	"dominion/internal/overlord/coretest"
	"dominion/internal/overlord/events"
	"dominion/internal/overlord/methods"
	"dominion/internal/overlord/scheduler/former"
	"dominion/internal/overlord/sessiontable"
	"dominion/internal/overlord/statedir"
	"dominion/internal/overlord/targets"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/schedules"
)

type either interface {
	apipbconnect.ScheduleServiceHandler
	apipbconnect.ScheduleControlServiceHandler
	Load(context.Context) error
	Tend(context.Context) error
	Halt(pki.Identity)
	Revoke(context.Context, []string) map[string]string
	Inherit(context.Context, []byte) (schedules.Receipt, error)
	Dump() []string
	Hear(string, schedules.Receipt)
	Accept(string)
	Report(pki.Identity, schedules.Report) error
	Return(pki.Identity, []byte) error
}

// twin is an overlord with the former or the present scheduler.
type twin struct {
	*core.Core
	k        either
	parts    Parts
	isFormer bool
}

func (w *twin) restart() error {
	w.k = New(w.Core, w.parts)
	if w.isFormer {
		w.k = former.New(w.Core, former.Parts(w.parts))
	}
	return w.k.Load(w.Life)
}

func (w *twin) reset(isSub bool) error {
	ctx := w.Life
	w.Parent, w.Metrics = nil, prometheus.NewRegistry()
	w.Fleet.Load([]string{"m1", "m2", "m3"}, nil)
	w.Fleet.EnrolledSub("site")
	w.Storage.ChangeRestore(func(r *store.Restore) { *r = store.Restore{} })
	ac := access.New(w.Core, w.parts.Methods)
	w.parts.Access = ac
	if isSub {
		w.Parent = &core.Parent{Name: "top"}
	}
	rows := rt.Must(w.Storage.DB.Schedules(ctx))
	err := w.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for _, row := range rows {
			err = errors.Join(err, tx.DeleteSchedule(ctx, row.ID))
		}
		for _, name := range twinMachines {
			err = errors.Join(err, metaHistory.At(name).Delete(ctx, tx))
		}
		return errors.Join(err, metaTree.Delete(ctx, tx))
	})
	return errors.Join(err, w.endMaintenance(), w.restart())
}

func (w *twin) endMaintenance() error {
	return w.Storage.EndMaintenance(w.Life, "a", "", func(string, maintenance.Period) bool { return true })
}

var (
	twinMachines = []string{"m1", "m2", "m3", "m4", "m8", "m9"}
	signatures   = regexp.MustCompile(`"(lease|document)":"[^"]*"`)
)

// describe adds the stored rows to the dump, without the random bytes of leases.
func (w *twin) describe(outcome error) []string {
	lines := append(w.k.Dump(), fmt.Sprint(outcome))
	rows := rt.Must(w.Storage.DB.Schedules(w.Life))
	slices.SortFunc(rows, func(a, b store.Schedule) int { return strings.Compare(a.ID, b.ID) })
	for _, row := range rows {
		lines = append(lines, fmt.Sprint(len(row.Document), row.State))
	}
	for i := range lines {
		lines[i] = signatures.ReplaceAllString(lines[i], "")
	}
	return lines
}

type story struct {
	*rand.Rand
	co     *core.Core
	isSub  bool
	signed []schedules.Returned
	opened []*schedules.Opened
}

func pick[T any](s *story, all ...T) T { return all[s.IntN(len(all))] }

func (s *story) pickSome(all ...string) []string {
	return filter(all, func(string) bool { return s.IntN(2) == 0 })
}

func (s *story) sign() int {
	who, now := pki.Identity{Role: pki.Operator, Name: pick(s, "ann", "ann", "bob")}, time.Now()
	key := rt.Must(pki.NewKey())
	cert := rt.Must(s.co.Keys.Root.Sign(pki.Template{Identity: who, PublicKey: key.Public()}, now))
	signed := rt.Must(schedules.Sign(schedules.Document{
		Overlord: s.co.Config.Name, Name: pick(s, "a", "a", "b"), Serial: uint64(len(s.signed) + 1),
		Target: pick(s, "m*", "m*", "m1,m8", "m2"),
		Times:  schedules.Times{Every: 7 * day, From: now, Until: now.Add(pick(s, 8*day, 300*day))},
	}, call.NewSalt(false), []byte(`{"steps":[{"call":"test.ping"}]}`), key, cert.Raw))
	doc := rt.Must(signed.Open(s.co.Trust))
	lease := rt.Must(schedules.SignLease(s.co.Keys.Root, doc.ID, now))
	s.signed, s.opened = append(s.signed, schedules.Returned{Signed: signed, Lease: lease}), append(s.opened, doc)
	return len(s.signed) - 1
}

func dropAnswer(_ any, err error) error { return err }

func (s *story) drawOffer() func(*twin) error {
	offer := schedules.Offer{
		Now: time.Now(), Machines: fold(append(s.pickSome(twinMachines...), "m1")),
		IsPartial: len(s.signed) > 1 && s.IntN(5) == 0,
	}
	var documents []schedules.Signed
	for i, doc := range s.opened {
		switch s.IntN(8) {
		case 0:
			offer.Finish = append(offer.Finish, doc.ID)
		case 1:
			offer.Cancel = append(offer.Cancel, doc.ID)
		case 2:
			offer.Stops = append(offer.Stops, schedules.Stop{ID: doc.ID, Machines: pick(s, "", "m1")})
		default:
			grant := schedules.Grant{ID: doc.ID, Lease: s.signed[i].Lease, Denied: pick(s, "", "m2")}
			offer.Grants, documents = append(offer.Grants, grant), append(documents, s.signed[i].Signed)
		}
	}
	if s.IntN(4) == 0 {
		offer.Rests = []schedules.Rest{{Machines: "m1", Until: time.Now().Add(time.Hour)}}
	}
	first := encode(offer)
	offer.Documents = pick(s, documents, documents, nil)
	return func(w *twin) error {
		return errors.Join(dropAnswer(w.k.Inherit(w.Life, []byte(first))),
			dropAnswer(w.k.Inherit(w.Life, []byte(encode(offer)))))
	}
}

func (s *story) drawEvent(kind string) func(*twin) error {
	at := s.IntN(max(len(s.signed), 1))
	if kind == "set" || kind == "return" {
		at = s.sign()
	}
	doc, machine, now := s.opened[at], pick(s, "m1", "m2", "m3", "m4"), time.Now().UTC()
	ctx := caller.With(s.co.Life, caller.Caller{Identity: doc.Signer.Identity, Local: true})
	if s.isSub && slices.Contains([]string{"set", "pause", "resume", "remove", "return"}, kind) {
		return s.drawOffer()
	}

	choice, some := s.IntN(60), s.pickSome(twinMachines...)
	if kind == "wait" {
		time.Sleep(pick(s, time.Minute, time.Hour, time.Hour, time.Until(now.Truncate(day).Add(day)), 7*day, 31*day))
	} else if next := doc.Next(now); kind == "slot" && !next.IsZero() {
		time.Sleep(time.Until(next) + time.Second)
	}
	return func(w *twin) error {
		switch kind {
		case "set":
			r := &apipb.SetScheduleRequest{Document: []byte(encode(s.signed[at].Signed))}
			return dropAnswer(w.k.SetSchedule(ctx, connect.NewRequest(r)))
		case "pause":
			r := &apipb.PauseScheduleRequest{Name: doc.Name, Reason: strings.Repeat("x", choice%3)}
			return dropAnswer(w.k.PauseSchedule(ctx, connect.NewRequest(r)))
		case "resume":
			return dropAnswer(w.k.ResumeSchedule(ctx, connect.NewRequest(&apipb.ResumeScheduleRequest{Name: doc.Name})))
		case "remove":
			return dropAnswer(w.k.StopSchedule(ctx, connect.NewRequest(&apipb.StopScheduleRequest{Name: doc.Name})))
		case "return":
			if r := w.Storage.Restore(); r.Held() || !r.Ended.IsZero() {
				return w.k.Return(m1, s.signed[at].CutPiece(0))
			}
		case "revoke":
			w.parts.Access.AddUnlisted([]pki.Revoked{pki.Revoke(doc.Signer.Leaf, "lost")})
			// The former scheduler made no new plan for the last run of an expired version.
			w.k.Hear("nobody", schedules.Receipt{Resting: now.String()})
			if choice%2 == 0 {
				w.k.Halt(doc.Signer.Identity)
				w.k.Revoke(ctx, []string{doc.Name})
			}
		case "policy":
			when := []string{"true", "now < timestamp(%q)", "now > timestamp(%q)"}[choice%3]
			when = strings.Replace(when, "%q", strconv.Quote(now.Add(time.Minute).Format(time.RFC3339)), 1)
			line := fmt.Sprintf("- {operators: '*', methods: '*', targets: '%s', when: '%s'}", fold(append(some, "x")), when)
			return errors.Join(w.Dir.WriteFile(statedir.Policy, []byte(line)), w.parts.Access.LoadPolicy())
		case "roster":
			line := "{operators: ann, methods: '*', targets: " + machine + ", approvals: 1}"
			w.parts.Access.Roster.Store(rt.First(w.Keys.Pin(), line, "ann"))
		case "maintenance":
			if choice%3 == 0 {
				return w.endMaintenance()
			}
			period := maintenance.Period{Since: now, Until: now.Add(time.Duration(choice) * time.Hour), By: "ann"}
			return dropAnswer(w.Storage.BeginMaintenance(ctx, "a", some, period))
		case "enrol":
			w.Fleet.Enrolled(machine)
		case "leave":
			w.Fleet.Forget(machine)
		case "clone":
			w.Fleet.Restore(nil, 0, []store.Event{{Machine: machine, Name: sessiontable.CloneEvent, Text: "cloned"}})
		case "site":
			w.k.Hear("site", []schedules.Receipt{
				{Machines: "m8,m9"},
				{Machines: fold(some), Resting: "m8"},
				{Machines: "m8,m9", MayRun: map[string]string{doc.ID: "m8"}, Outdated: "m9"},
				{Machines: "m9", Renames: []schedules.Rename{{Old: "m8", New: "m9", At: now}}, Unconfirmed: "m9"},
			}[choice%4])
		case "unable":
			if slices.Contains(w.Fleet.Names(), machine) {
				w.k.Hear(machine, schedules.Receipt{Unable: []schedules.Excuse{{ID: doc.ID, Machines: machine, Why: "full"}}})
			}
		case "accept":
			for _, name := range intersect(append(some, "site"), w.Fleet.Names()) {
				w.k.Accept(name)
			}
		case "report", "slot":
			run := schedules.Run{Schedule: doc.ID, Slot: doc.Latest(doc.From, time.Now()), Machine: machine, Began: 1}
			report := schedules.Report{Begun: []schedules.Run{run}}
			if choice%3 > 0 {
				run.Code, run.TookUs = []call.Code{call.OK, call.Failed}[choice%2], 1
				report.Runs = []schedules.Run{run}
			}
			return w.k.Report(pki.Identity{Role: pki.Minion, Name: machine}, report)
		case "hold":
			w.Storage.ChangeRestore(func(r *store.Restore) {
				if r.Held() {
					r.Since, r.Ended = time.Time{}, now
				} else {
					r.Since = now
				}
			})
		case "restart":
			return w.restart()
		}
		return nil
	}
}

// TestPlansEqualThoseOfTheFormerScheduler compares after each event. HISTORIES=10000 is the full size.
func TestPlansEqualThoseOfTheFormerScheduler(t *testing.T) {
	const perStore = 50
	kinds := strings.Fields("set set pause resume remove return revoke policy policy roster maintenance enrol leave " +
		"clone site site unable accept accept report slot slot hold restart wait wait")
	count, _ := strconv.Atoi(os.Getenv("HISTORIES"))
	failures := 0
	for seed := 0; seed < max(count/perStore, 1) && failures < 4; seed++ {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old, present := &twin{Core: coretest.Open(t), isFormer: true}, &twin{Core: coretest.Open(t)}
				present.Keys, present.Trust = old.Keys, old.Trust
				twins := []*twin{old, present}
				for _, w := range twins {
					w.parts.Methods = rt.Must(methods.New(w.Core))
					w.parts.Events = events.New(w.Core, targets.New(w.Core, access.New(w.Core, w.parts.Methods)))
					if seed%2 == 0 {
						coretest.PutCert(t, w.Core, "operator/ann", "1", -300*day, 0, "")
					}
				}

				for n := range uint64(perStore) {
					s := &story{Rand: rand.New(rand.NewPCG(uint64(seed), n)), co: old.Core, isSub: n%4 == 3}
					if err := errors.Join(old.reset(s.isSub), present.reset(s.isSub)); err != nil {
						t.Fatal(err)
					}
					for told := []string{"set"}; len(told) <= 12; told = append(told, pick(s, kinds...)) {
						time.Sleep(time.Second)
						apply := s.drawEvent(told[len(told)-1])
						var seen [2][]string
						for i, w := range twins {
							w.Directory.Now()
							err := apply(w)
							w.Directory.Now()
							if s.isSub || strings.Contains("wait slot restart hold", told[len(told)-1]) {
								// The former scheduler made no new plan after it had pruned old marks.
								err = errors.Join(err, w.k.Tend(w.Life))
								w.k.Hear("nobody", schedules.Receipt{Resting: time.Now().String()})
							}
							seen[i] = w.describe(errors.Join(err, w.k.Tend(w.Life)))
						}
						synctest.Wait()
						if !slices.Equal(seen[0], seen[1]) {
							t.Fatalf("history %d, sub %t, %v (-former +present):\n%s", n, s.isSub, told, gocmp.Diff(seen[0], seen[1]))
						}
					}
				}
			})
		})
		if !ok {
			failures++
		}
	}
}
