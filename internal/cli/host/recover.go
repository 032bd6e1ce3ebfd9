package host

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
)

// returnTime is how long after an overlord's start every agent that is up has tried to connect.
const returnTime = 35 * time.Second

func (a *app) recoverCmd() *cobra.Command {
	var (
		req       apipb.RecoverRequest
		tokenFile string
		listFiles []string
	)
	cmd := &cobra.Command{
		Use: "recover", Short: "Show and release a restore hold",
		Long: `A restored store does not know what was revoked or cancelled after its backup
was made. So after a restore the overlord goes on hold: it suspends its
unfinished jobs and its tokens, and serves only root on its host. Meanwhile it
collects the missing revocations from its machines, which keep a copy of the
revocation list.

Recover shows the held jobs and tokens. It also shows changes that the store has
lost but that machines remember.

With --confirm, recover releases the hold. It cancels the held jobs, revokes the
held tokens, stops all schedules and requests for approval, adds a statement
about the lost records to the audit log, and lets operators in again. If the
overlord started less than 35 seconds ago, recover first waits up to that long
for the machines to reconnect. Only root on the overlord's host may run it. The
exit status is 3 if a machine may still run a schedule.

A server may have been installed after the backup. So --confirm sets each node
with boot=provision to boot=hold, unless its last boot finished without an
installation, and it suspends the rules in provision.approve. Recover and
"dominion status" print the commands that release them.

A sub-overlord stops no schedule, and needs a token from the top overlord:
  dominion token create --role overlord --name NAME`,
		Example: `  # Show what is held
  dominion recover
  # Release the hold
  dominion recover --confirm
  # Release the hold, and let one of the held jobs continue
  dominion recover --confirm --keep 3f9c1a`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) (err error) {
		if req.Lists, err = readLists(listFiles); err != nil {
			return err
		}
		if req.Confirm {
			if req.Token, err = a.ReadToken(tokenFile); err != nil {
				return err
			}
			if !req.Force {
				a.awaitReturn(ctx, conn)
			}
		}
		resp, err := conn.Recovery.Recover(ctx, &req)
		if err != nil {
			return err
		}
		if err := a.showRecovery(resp, a.suggestConfirmation(req.Keep, listFiles, tokenFile)); err != nil {
			return err
		}
		if slices.ContainsFunc(resp.Effects, isUnconfirmed) {
			return cli.ExitWith(cli.ExitIncomplete, "the hold is over, but some machines may still run schedules")
		}
		return nil
	})
	f := cmd.Flags()
	f.BoolVar(&req.Confirm, "confirm", false, "release the hold")
	f.StringSliceVar(&req.Keep, "keep", nil,
		"keep the held job or token with this `ID` instead of cancelling or revoking it; may be repeated; "+
			"--keep provision.approve resumes the node approval rules, and also works after the hold")
	f.BoolVar(&req.Force, "force", false, "confirm at once, even if revocations may be missing")
	f.StringArrayVar(&listFiles, "revocations", nil,
		"read revocations from `FILE`, a copy of the file named revoked in an agent's state directory")
	f.StringVar(&tokenFile, "token-file", "", "on a sub-overlord: read the token from `FILE`; - is standard input (or DOMINION_TOKEN)")
	return cmd
}

// suggestConfirmation returns the command that does what recover has shown with these flags.
func (a *app) suggestConfirmation(kept, listFiles []string, tokenFile string) string {
	words := []string{"recover", "--confirm"}
	for _, id := range kept {
		words = append(words, "--keep", id)
	}
	for _, file := range listFiles {
		words = append(words, "--revocations", file)
	}
	if tokenFile != "" {
		words = append(words, "--token-file", tokenFile)
	}
	return a.ProgramWords() + " " + strings.Join(cli.QuoteWords(words), " ")
}

func readLists(paths []string) (lists [][]byte, err error) {
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		b, err := io.ReadAll(io.LimitReader(f, pki.MaxRevocations+1))
		f.Close()
		if err != nil {
			return nil, err
		}
		lists = append(lists, b)
	}
	return lists, nil
}

// awaitReturn waits until all machines of an overlord on hold have connected, or have had the time to. It ignores
// errors: the overlord may be starting again, and the request that follows reports any other.
func (a *app) awaitReturn(ctx context.Context, conn *client.Conn) {
	ctx, stop := context.WithTimeout(ctx, returnTime)
	defer stop()
	bar := a.Bar()
	defer bar.Clear()
	for {
		s, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
		if err != nil {
			return
		}
		held := slices.ContainsFunc(s.Notices, func(n *apipb.Notice) bool {
			return n.Subject == "restore" && n.Level == apipb.NoticeFailure
		})
		if !held || s.Connected >= s.Minions || s.TimeMs-s.StartedAtMs >= returnTime.Milliseconds() {
			return
		}
		bar.ShowText(fmt.Sprintf("waiting for machines: %d of %d have connected", s.Connected, s.Minions))
		if await.Sleep(ctx, time.Second/4) != nil {
			return
		}
	}
}

// recoveryDoc is the JSON form of what recover shows.
type recoveryDoc struct {
	Held      bool             `json:"held"` // It says whether there was a hold when the command began.
	Since     *time.Time       `json:"since,omitempty"`
	Why       string           `json:"why,omitempty"`
	Done      bool             `json:"done"`
	Epoch     uint64           `json:"epoch,omitempty"`
	Abandoned uint64           `json:"abandoned_size,omitempty"`
	Restored  uint64           `json:"restored_size,omitempty"`
	Jobs      []heldJobDoc     `json:"jobs"`
	Tokens    []document.Token `json:"tokens"`
	Kept      []string         `json:"kept,omitempty"`
	Withdrawn []withdrawnDoc   `json:"withdrawn,omitempty"`
	Revoked   []string         `json:"revoked,omitempty"`
	Heard     string           `json:"heard,omitempty"`
	Unheard   string           `json:"unheard,omitempty"`
	Ahead     string           `json:"ahead,omitempty"`
	Late      []string         `json:"late,omitempty"`
	Effects   []effectDoc      `json:"effects,omitempty"`
	Lost      []lostDoc        `json:"lost,omitempty"`
	TooOld    string           `json:"too_old,omitempty"`
	StoreLost bool             `json:"store_lost,omitempty"`
}

type heldJobDoc struct {
	Job      string     `json:"job"`
	Operator string     `json:"operator"`
	Method   string     `json:"method"`
	Line     string     `json:"line,omitempty"`
	Target   string     `json:"target"`
	Starts   *time.Time `json:"starts,omitempty"`
}

type withdrawnDoc struct {
	Job      string     `json:"job"`
	Ordered  *time.Time `json:"ordered"`
	Machines string     `json:"machines"`
}

func (a *app) showRecovery(m *apipb.RecoverResponse, confirmation string) error {
	if a.Output != cli.OutText {
		d := recoveryDoc{
			Held: m.HeldSinceMs != 0, Since: document.TimeOfMs(m.HeldSinceMs), Why: m.Why, Done: m.Done, Jobs: []heldJobDoc{},
			Tokens: []document.Token{},
			Epoch:  m.Log.GetEpoch(), Abandoned: m.Log.GetAbandonedSize(), Restored: m.Log.GetRestoredSize(),
			Kept: m.Kept, Revoked: m.Revoked, Heard: m.Heard, Unheard: m.Unheard, Ahead: m.Ahead, Late: m.Late,
			TooOld: m.TooOld, StoreLost: m.StoreLost,
		}
		d.addLosses(m)
		for _, j := range m.Jobs {
			d.Jobs = append(d.Jobs, heldJobDoc{j.Job, j.Operator, j.Method, j.Line, j.Target, document.TimeOfMs(j.StartsMs)})
		}
		for _, t := range m.Tokens {
			d.Tokens = append(d.Tokens, document.TokenOf("", t))
		}
		for _, w := range m.Withdrawn {
			d.Withdrawn = append(d.Withdrawn, withdrawnDoc{w.Job, document.TimeOfMs(w.OrderedMs), w.Machines})
		}
		return a.Document(d)
	}
	t := RecoveryTable(m, m.Done)
	if l := m.Log; l != nil {
		t = append(t, []string{"audit log", fmt.Sprintf("continues from record %d in epoch %d; records known to be "+
			"lost: %d",
			l.RestoredSize, l.Epoch, l.AbandonedSize-min(l.RestoredSize, l.AbandonedSize))})
	}
	last := "nothing was done; to do it: " + ui.EscapeLine(confirmation)
	if m.Done {
		last = "recovered"
	} else if len(t) == 0 {
		last = "nothing is held"
	} else if !needsConfirmation(m) {
		last = "the overlord is not on hold"
	}
	return a.Write([]byte(a.FormatPairs(t) + last + "\n"))
}

// needsConfirmation reports whether recover --confirm has anything to do.
func needsConfirmation(m *apipb.RecoverResponse) bool {
	isRestored := m.HeldSinceMs != 0 || m.Log != nil
	knowsMore := m.Ahead != "" || len(m.Late) > 0
	return isRestored || knowsMore || len(m.Kept) > 0
}

// RecoveryTable describes the held work as it is before the confirmation, or after it.
func RecoveryTable(m *apipb.RecoverResponse, done bool) (t ui.Table) {
	add := func(subject, format string, args ...any) {
		t = append(t, []string{subject, fmt.Sprintf(format, args...)})
	}
	fate := func(id, ended string) string {
		switch kept := slices.Contains(m.Kept, id); {
		case kept && slices.ContainsFunc(m.Withdrawn, func(w *apipb.WithdrawnOrder) bool { return w.Job == id }):
			return "continues only on the machines where it was not withdrawn"
		case done && kept:
			return "kept"
		case done:
			return ended
		case kept:
			return "to be kept"
		}
		return "to be " + ended
	}
	if m.HeldSinceMs != 0 {
		add("restored", "noticed at %s: %s", phrase.Stamp(m.HeldSinceMs), m.Why)
		if m.StoreLost {
			add("check", "the overlord started with an empty store: groups, labels, maintenance, rules, alert "+
				"destinations and nodes are lost")
		} else {
			add("check", "groups, labels, maintenance, rules, hooks and nodes are as they were at the "+
				"time of the backup")
		}
		add("revocations", "recovered from machines: %s",
			cmp.Or(truncate.Line(strings.Join(m.Revoked, ", "), maxNames), "none"))
		if m.Unheard != "" {
			add("not heard", "%s; these machines may have further revocations, and may start orders that were set "+
				"for a later time",
				truncate.Line(m.Unheard, maxNames))
		}
	}
	t = append(t, describeLosses(m, done)...)
	for _, j := range m.Jobs {
		add("job", "%s %s: %s on %s, by %s", j.Job, fate(j.Job, "cancelled"), cmp.Or(j.Line, j.Method),
			truncate.Line(j.Target, maxNames), j.Operator)
	}
	for _, k := range m.Tokens {
		add("token", "%s %s: for %s %s, by %s", k.Id, fate(k.Id, "revoked"), k.Role, truncate.Line(k.Name, maxNames),
			k.CreatedBy)
		if k.Pool != "" && !m.Done && !slices.Contains(m.Kept, k.Id) {
			add("", "new ephemeral machines need that token; unless it was revoked after the backup, add --keep %s", k.Id)
		}
	}
	for _, w := range m.Withdrawn {
		add("withdrawn", "%s, ordered at %s, was pending on %s", w.Job, phrase.Stamp(w.OrderedMs),
			truncate.Line(w.Machines, maxNames))
	}
	if len(m.Late) > 0 {
		add("lost records", "more audit records were lost than the recovery declared, according to %s",
			truncate.Line(strings.Join(m.Late, ", "), maxNames))
	}
	return t
}
