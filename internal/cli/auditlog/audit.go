package auditlog

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/host"
	"dominion/internal/front/document"
	"dominion/internal/front/logcompare"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/lazyregexp"
)

func (a *app) auditCmd() *cobra.Command {
	return cli.ParentCommand("audit", "Read and verify the audit log",
		`The audit log records every order, result, denial, enrolment and revocation. It
is a Merkle tree, so a changed or removed record can be detected. The overlord
signs checkpoints, each with the size and hash of the log at one moment. The
overlord, every agent and everyone who runs "dominion audit verify" keep
checkpoints, and compare the log with them later.`,
		`  # Show the newest records
  dominion audit list --limit 20
  # Show one record
  dominion audit show 17
  # Check the log against the machines' own logs
  dominion audit verify --fleet`,
		a.auditListCmd(), a.auditShowCmd(), a.auditVerifyCmd(), a.auditExplainCmd(), a.auditRedactCmd(),
		a.auditRecoverCmd())
}

func (a *app) auditListCmd() *cobra.Command {
	req := &apipb.AuditListRequest{Fold: true}
	var search cli.SearchFlags
	var cursor string
	cmd := &cobra.Command{
		Use: "list", Short: "List the records",
		Long: `List shows the newest records. With --from INDEX it starts at that record
instead. Consecutive records whose content has been removed are shown as one
line.

-o json and -o jsonl print every field, so they are suitable for an export, for
example to a SIEM. The key "leaf" has the bytes that were hashed, in base64.

--follow prints new records as they are written, and reconnects if the overlord
restarts. With --cursor FILE, the command saves its position in FILE, and
continues from there the next time. If FILE is new, it starts at the first
record of the log.`,
		Example: `  # Show the newest records
  dominion audit list --limit 20
  # Find out who restarted web7
  dominion audit list --machine web7 --grep reboot
  # Show what alice did to services this week
  dominion audit list --operator alice --method service --since 7d
  # Show one hour of a night
  dominion audit list --since '2027-01-05 02:00' --until 03:00
  # Find the orders that came from one address
  dominion audit list --action order --grep 'from 192.0.2.7$'
  # Feed a log collector
  dominion audit list --follow --cursor /var/lib/audit.cursor -o jsonl
  # Export the whole log
  dominion audit list --from 0 -o jsonl > audit.jsonl`,
		Args: cli.Args(0, 0, "flags only"),
	}
	limit := a.NewListLimit(cmd, "record", 50)
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		req.Newest = !cmd.Flags().Changed("from")
		req.Limit = uint64(limit.RowsToAsk())
		if req.Search, err = search.Search(); err != nil {
			return err
		}
		sites := cli.DescribeSearch(cmd, req.Search)
		if req.Follow && search.Until != "" {
			return cli.Usagef("--follow and --until cannot be used together")
		} else if req.Follow {
			return a.auditFollow(ctx, req, limit, cursor, sites)
		} else if cursor != "" {
			return cli.Usagef("--cursor needs --follow")
		}
		conn, err := a.Dial(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		completeSubject(ctx, conn, req)
		if err := a.auditList(ctx, conn, req, limit); err != nil {
			return err
		}
		return a.NoteOmittedSites(ctx, conn, sites)
	})
	f := cmd.Flags()
	f.Uint64Var(&req.From, "from", 0, "start at the record with this `INDEX` (default: show the newest)")
	f.StringVar(&req.Action, "action", "", "only this `ACTION`, such as order, results, denied, enrolled")
	f.StringVar(&req.Actor, "actor", "", "only records of this `ACTOR`, such as operator/alice")
	f.StringVar(&req.Subject, "subject", "", "only records about this `SUBJECT`: a job, a machine or a token")
	f.StringVar(&search.Operator, "operator", "", "only records of the operator `NAME`")
	f.BoolVarP(&req.Follow, "follow", "f", false, "print new records as they come, until Ctrl-C")
	f.StringVar(&cursor, "cursor", "", "with --follow: save the position in `FILE`, and continue from there")
	cli.RefuseRepeats(f, "action", "actor", "subject", "operator")
	a.CompleteFlag(cmd, "operator", cli.OperatorNames)
	search.Register(a.App, cmd)
	return cmd
}

// auditList prints records as they arrive, since there may be many. Only -o json buffers them.
func (a *app) auditList(
	ctx context.Context, conn *client.Conn, req *apipb.AuditListRequest, limit *cli.ListLimit,
) error {
	stream, err := conn.Audit.List(ctx, req)
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	var docs []document.Record
	for rows := 1; stream.Receive(); rows++ {
		if limit.Cuts(rows) {
			defer limit.NoteCut()
			break
		}
		doc := document.RecordOf(stream.Msg())
		switch a.Output {
		case cli.OutJSON:
			docs = append(docs, doc)
		case cli.OutJSONL:
			err = a.JSONLine(doc)
		default:
			err = a.Text("%s\n", a.recordText(doc))
		}
		if err != nil {
			return err
		}
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("list the audit log: %w", err)
	}
	if a.Output == cli.OutJSON {
		return cli.List(a.App, "records", docs, nil, nil)
	}
	return nil
}

func (a *app) auditShowCmd() *cobra.Command {
	var proof bool
	cmd := &cobra.Command{
		Use: "show INDEX | JOB", Short: "Show one record, or all records of a job",
		Long: "Show prints records in full. If the content of a record has been removed, it\nshows when and why.",
		Example: `  # Show record 17
  dominion audit show 17
  # Check that a signed checkpoint covers it
  dominion audit show 17 --proof
  # Show all records of a job
  dominion audit show 0199f1a2-7c3e-7def-8123-456789abcdef`,
		Args: cli.Args(1, 1, "a record index or a job id"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			if index, err := strconv.ParseUint(words[0], 10, 63); err == nil {
				return a.auditShow(ctx, conn, &apipb.AuditListRequest{From: index, Limit: 1}, words[0], proof)
			}
			id, err := wholeJobID(ctx, conn, words[0])
			if call.CodeOf(err) == call.Invalid && !partOfID().MatchString(words[0]) {
				return cli.Usagef("%q is neither the index of a record nor a job id", words[0])
			} else if err != nil {
				return err
			}
			return a.auditShow(ctx, conn, &apipb.AuditListRequest{Subject: id}, words[0], proof)
		}),
	}
	cmd.Flags().BoolVar(&proof, "proof", false,
		"check and show the Merkle proof that the newest signed checkpoint includes the record")
	return cmd
}

var partOfID = lazyregexp.New(`^[0-9a-fA-F-]{6,35}$`)

// wholeJobID completes a short id. A whole one needs no job, since the records outlive it.
func wholeJobID(ctx context.Context, conn *client.Conn, word string) (string, error) {
	if id, err := call.ParseJobID(word); err == nil {
		return id.String(), nil
	}
	info, err := conn.FindJob(ctx, word)
	return info.ID.String(), err
}

// completeSubject replaces a short id by the whole one. Any other subject, such as a token's id, stays.
func completeSubject(ctx context.Context, conn *client.Conn, req *apipb.AuditListRequest) {
	if !partOfID().MatchString(req.Subject) {
		return
	}
	if id, err := wholeJobID(ctx, conn, req.Subject); err == nil {
		req.Subject = id
	}
}

func (a *app) auditShow(ctx context.Context, conn *client.Conn, req *apipb.AuditListRequest, what string, proof bool) error {
	stream, err := conn.Audit.List(ctx, req)
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	var docs []document.Record
	for stream.Receive() {
		docs = append(docs, document.RecordOf(stream.Msg()))
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("read the audit log: %w", err)
	}
	if len(docs) == 1 && docs[0].Removed > 0 {
		if docs[0].Detail, err = whyRemoved(ctx, conn, docs[0].Index); err != nil {
			return err
		}
	}
	if len(docs) == 0 {
		return call.Errorf(call.NotFound, "the audit log has no record %s", what)
	}
	if proof {
		if err := order.ProveRecords(ctx, conn, "", docs); err != nil {
			return err
		}
	}
	if a.Output != cli.OutText {
		return cli.List(a.App, "records", docs, nil, nil)
	}
	for i, d := range docs {
		if i > 0 {
			d.Leaf = nil
			if err := a.Text("\n"); err != nil {
				return err
			}
		}
		if err := a.Write([]byte(a.FormatPairs(ui.RecordTable(d)))); err != nil {
			return err
		}
	}
	return nil
}

// whyRemoved describes when and why the content of a record was removed.
func whyRemoved(ctx context.Context, conn *client.Conn, index uint64) (string, error) {
	d, err := logcompare.FindRemoval(ctx, conn, index)
	if err != nil || d == nil {
		return "the content is missing, and no record explains its removal; see: dominion audit verify", err
	}
	return fmt.Sprintf("the content was removed at %s, but its hash is kept; see record %d: %s",
		d.Time.Format(time.RFC3339), d.Index, d.Detail), nil
}

func (a *app) auditRecoverCmd() *cobra.Command {
	var (
		confirm bool
		file    string
	)
	cmd := &cobra.Command{
		Use: "recover", Short: "Accept a log that was restored from a backup",
		Long: `Run recover after you have restored the overlord's store from a backup. The
restored audit log is shorter than the log that the agents have seen, so they
refuse the overlord's orders until you run this command.

The command also releases the hold that a restored overlord is on, and cancels
the jobs and tokens that were held. To see those first, or to keep some of them,
use "dominion recover" instead.

The command adds a permanent statement to the log, signed by the root key. The
statement names the checkpoint of the lost, longer log as abandoned, and starts
a new epoch of the log. Only root on the overlord's host may run the command.
Without --confirm it only shows what would be abandoned.

On a sub-overlord you also need a token. Create it on the overlord that has the
root key:
  dominion token create --role overlord --name NAME`,
		Example: `  # Show what would be abandoned
  dominion audit recover
  # Accept the restored log
  dominion audit recover --confirm
  # Do the same on a sub-overlord
  dominion audit recover --confirm --token-file token`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		req := &apipb.AuditRecoverRequest{Confirm: confirm}
		if confirm {
			var err error
			if req.Token, err = a.ReadToken(file); err != nil {
				return err
			}
		}
		state, stateErr := conn.Recovery.Recover(ctx, &apipb.RecoverRequest{SkipLog: true})
		m, err := conn.Audit.Recover(ctx, req)
		if err != nil {
			return err
		}
		if stateErr == nil && a.Output == cli.OutText {
			for line := range strings.Lines(host.RecoveryTable(state, confirm).String()) {
				a.Note("%s", strings.TrimSuffix(line, "\n"))
			}
		}
		if a.Output != cli.OutText {
			return a.Document(map[string]any{
				"epoch": m.GetEpoch(), "abandoned_size": m.GetAbandonedSize(), "restored_size": m.GetRestoredSize(), "done": m.GetDone(),
			})
		}
		what := fmt.Sprintf("checkpoint of %d records abandoned for the restored log of %d records: epoch %d",
			m.GetAbandonedSize(), m.GetRestoredSize(), m.GetEpoch())
		if m.GetDone() {
			return a.Text("recovered: %s\n", what)
		}
		return a.Text("would be recovered: %s\nto do it: dominion audit recover --confirm\n", what)
	})
	cmd.Flags().BoolVar(&confirm, "confirm", false, "accept the restored log; without this flag, nothing is changed")
	cmd.Flags().StringVar(&file, "token-file", "", "on a sub-overlord: read the token from `FILE`; - is standard input (or DOMINION_TOKEN)")
	return cmd
}
