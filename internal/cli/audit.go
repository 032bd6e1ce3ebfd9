package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
)

func (a *App) auditCmd() *cobra.Command {
	return ParentCommand("audit", "Read and verify who did what",
		`Every order, denial, enrolment, revocation and group of results is a record of a
Merkle log that cannot be rewritten unnoticed: its signed checkpoints are kept by
the overlord outside its database, by every minion, and by everyone who runs
audit verify.`,
		`  dominion audit list --limit 20
  dominion audit show 17
  dominion audit verify --fleet`,
		a.auditListCmd(), a.auditShowCmd(), a.auditVerifyCmd(), a.auditRedactCmd(), a.auditRecoverCmd())
}

func (a *App) auditListCmd() *cobra.Command {
	req := &apipb.AuditListRequest{Fold: true}
	var search searchFlags
	var cursor string
	cmd := &cobra.Command{
		Use: "list", Short: "List the records",
		Long: `List shows the newest records, or from an index on with --from. -o json and jsonl
are a complete export: "leaf" holds the bytes that the log hashes, in base64. Records
whose content is not kept any more are one line together.

--follow prints records as they come, and waits for an overlord that restarts. With
--cursor it begins at the first record, or behind the last one that it printed before.`,
		Example: `  dominion audit list --limit 20
  dominion audit list --machine web7 --grep reboot
  dominion audit list --operator alice --method service --since 7d
  dominion audit list --follow --cursor /var/lib/audit.cursor -o jsonl
  dominion audit list --from 0 --limit 0 -o jsonl > audit.jsonl`,
		Args: Args(0, 0, "flags only"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		req.Newest = !cmd.Flags().Changed("from")
		if req.Search, err = search.search(); err != nil {
			return err
		}
		if req.Follow {
			return a.auditFollow(ctx, req, cursor)
		} else if cursor != "" {
			return Usagef("--cursor needs --follow")
		}
		conn, err := a.Dial(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		if req.Search != nil {
			if err := conn.Needs(ctx, "a search"); err != nil {
				return err
			}
		}
		return a.auditList(ctx, conn, req)
	})
	f := cmd.Flags()
	f.Uint64Var(&req.From, "from", 0, "begin at the record with this `INDEX`")
	f.Uint64Var(&req.Limit, "limit", 50, "at most `N` records; 0: all")
	f.StringVar(&req.Action, "action", "", "only this `ACTION`, such as order, results, denied, enrolled")
	f.StringVar(&req.Actor, "actor", "", "only what this `ACTOR` did, such as operator/alice")
	f.StringVar(&req.Subject, "subject", "", "only what is about this `SUBJECT`: a job, a machine, a token")
	f.StringVar(&search.operator, "operator", "", "only what the operator `NAME` did")
	f.BoolVarP(&req.Follow, "follow", "f", false, "go on with records as they come, until Ctrl-C")
	f.StringVar(&cursor, "cursor", "", "with --follow: `FILE` that keeps the index of the next record")
	refuseRepeats(f, "action", "actor", "subject", "operator")
	a.CompleteFlag(cmd, "operator", operatorNames)
	search.register(a, cmd)
	return cmd
}

// auditList prints records as they arrive, since there may be many. Only -o json buffers them.
func (a *App) auditList(ctx context.Context, conn *client.Conn, req *apipb.AuditListRequest) error {
	stream, err := conn.Audit.List(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	var docs []recordDoc
	for stream.Receive() {
		doc := recordDocOf(stream.Msg())
		switch a.Output {
		case outJSON:
			docs = append(docs, doc)
		case outJSONL:
			err = a.line(doc)
		default:
			err = a.Text("%s\n", recordLine(doc))
		}
		if err != nil {
			return err
		}
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("list the audit log: %w", err)
	}
	if a.Output == outJSON {
		return List(a, "records", docs, nil, nil)
	}
	return nil
}

func (a *App) auditShowCmd() *cobra.Command {
	return &cobra.Command{
		Use: "show INDEX | JOB", Short: "Show one record, or all of a job",
		Example: "  dominion audit show 17\n  dominion audit show 0199f1a2-7c3e-7def-8123-456789abcdef",
		Args:    Args(1, 1, "a record's index or a job's id"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req := &apipb.AuditListRequest{}
			if id, err := call.ParseJobID(words[0]); err == nil {
				req.Subject = id.String()
			} else if req.From, err = strconv.ParseUint(words[0], 10, 63); err != nil {
				return Usagef("%q is neither the index of a record nor a job id", words[0])
			} else {
				req.Limit = 1
			}
			return a.auditShow(ctx, conn, req, words[0])
		}),
	}
}

func (a *App) auditShow(ctx context.Context, conn *client.Conn, req *apipb.AuditListRequest, what string) error {
	stream, err := conn.Audit.List(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	var docs []recordDoc
	for stream.Receive() {
		docs = append(docs, recordDocOf(stream.Msg()))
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
	if a.Output != OutText {
		return List(a, "records", docs, nil, nil)
	}
	for i, d := range docs {
		if i > 0 {
			d.Leaf = nil
			if err := a.Text("\n"); err != nil {
				return err
			}
		}
		if err := a.Write([]byte(recordTable(d).String())); err != nil {
			return err
		}
	}
	return nil
}

// whyRemoved describes when and why the content of a record was removed.
func whyRemoved(ctx context.Context, conn *client.Conn, index uint64) (string, error) {
	d, err := removal(ctx, conn, index)
	if err != nil || d == nil {
		return "the content is missing, and no record says why; see: dominion audit verify", err
	}
	return fmt.Sprintf("the content was removed at %s, the hash is kept; record %d: %s", d.Time.Format(time.RFC3339), d.Index, d.Detail), nil
}

// removal finds the record that logs the removal of another record's content, or returns nil.
func removal(ctx context.Context, conn *client.Conn, index uint64) (*recordDoc, error) {
	ctx, cancel := context.WithCancel(ctx) // ends the stream on return
	defer cancel()
	stream, err := conn.Audit.List(ctx, connect.NewRequest(&apipb.AuditListRequest{From: index + 1, Action: audit.ActionPrunedRecords}))
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // it was read as far as needed
	for stream.Receive() {
		if d := recordDocOf(stream.Msg()); d.Pruned != nil && d.Pruned.Records > index {
			return &d, nil
		}
	}
	if err := stream.Err(); err != nil {
		return nil, fmt.Errorf("read the audit log: %w", err)
	}
	return nil, nil
}

func (a *App) auditRecoverCmd() *cobra.Command {
	var (
		confirm bool
		file    string
	)
	cmd := &cobra.Command{
		Use: "recover", Short: "Accept a log that was restored from a back-up",
		Long: `Recover is for after an honest restore of the overlord's store from a back-up:
minions have seen a longer log and refuse the overlord until it is explained.

It appends a statement, signed by the root key, that names the checkpoint which
is given up and begins a new epoch; it stays in the log for ever. Only root on the
overlord's host may do it. Without --confirm it only says what would be given up.

The log of a sub-overlord is explained by the overlord that holds the root's key, to
which the request is passed up: that takes a token made there with
dominion token create --role overlord --name NAME, given in a file or DOMINION_TOKEN.`,
		Example: "  dominion audit recover\n  dominion audit recover --confirm\n  dominion audit recover --confirm --token-file token",
		Args:    Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		req := &apipb.AuditRecoverRequest{Confirm: confirm}
		if confirm {
			var err error
			if req.Token, err = a.readToken(file); err != nil {
				return err
			}
		}
		resp, err := conn.Audit.Recover(ctx, connect.NewRequest(req))
		if err != nil {
			return err
		}
		m := resp.Msg
		if a.Output != OutText {
			return a.Document(map[string]any{
				"epoch": m.GetEpoch(), "abandoned_size": m.GetAbandonedSize(), "restored_size": m.GetRestoredSize(), "done": m.GetDone(),
			})
		}
		what := fmt.Sprintf("checkpoint of %d records, given up for the log of %d records that is here: epoch %d",
			m.GetAbandonedSize(), m.GetRestoredSize(), m.GetEpoch())
		if m.GetDone() {
			return a.Text("recovered: %s\n", what)
		}
		return a.Text("would be recovered: %s\nto do it: dominion audit recover --confirm\n", what)
	})
	cmd.Flags().BoolVar(&confirm, "confirm", false, "do it")
	cmd.Flags().StringVar(&file, "token-file", "", "`FILE` with a token of role overlord, or - for standard input (or DOMINION_TOKEN); at a sub-overlord")
	return cmd
}

func (a *App) auditRedactCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "redact INDEX | JOB",
		Short: "Remove an order's readable line that holds a secret",
		Long: `Redact removes the readable line and the comment of an order from this overlord, and
records that. The log still verifies. Machines, sub-overlords and backups keep their
copies, so change the secret too.`,
		Example: "  dominion audit redact 17",
		Args:    Args(1, 1, "a record's index or a job's id"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			index, err := strconv.ParseUint(words[0], 10, 63)
			if err != nil {
				info, err := conn.FindJob(ctx, words[0])
				if err != nil {
					return err
				}
				index = info.Record
			}
			if _, err := conn.History.Redact(ctx, connect.NewRequest(&apipb.RedactRequest{Record: index})); err != nil {
				return err
			}
			if a.Output != OutText {
				return a.Document(map[string]uint64{"redacted": index})
			}
			return a.Text("removed the line of record %d\n", index)
		}),
	}
}
