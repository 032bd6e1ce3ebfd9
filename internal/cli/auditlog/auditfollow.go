package auditlog

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
)

// auditFollower prints records as they come. req.From is the index of the next one.
type auditFollower struct {
	order.Follower
	a      *app
	req    *apipb.AuditListRequest
	limit  *cli.ListLimit
	sites  cli.SiteCheck
	cursor *os.File // nil without --cursor
}

func (a *app) auditFollow(
	ctx context.Context, req *apipb.AuditListRequest, limit *cli.ListLimit, cursor string, sites cli.SiteCheck,
) (err error) {
	if a.Output == cli.OutJSON {
		return cli.Usagef("--follow cannot be used with -o json; use -o jsonl")
	}
	f := &auditFollower{Follower: a.NewFollower("dominion audit list"), a: a, req: req, limit: limit, sites: sites}
	if cursor != "" {
		if f.cursor, err = os.OpenFile(cursor, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			return err
		}
		defer f.cursor.Close()
		b, err := cli.ReadLimited(f.cursor, cursorSize)
		if text := strings.TrimSpace(string(b)); err == nil && text != "" {
			req.From, err = strconv.ParseUint(text, 10, 63)
		}
		if err != nil {
			return cli.Usagef("--cursor %s does not contain a record index; specify a new file", cursor)
		}
		req.Newest = false
	}
	return f.Follow(ctx, f.read)
}

// cursorSize is fixed, so that one write replaces the whole file.
const cursorSize = 21

func (f *auditFollower) read(ctx context.Context) error {
	conn, err := f.a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	completeSubject(ctx, conn, f.req)
	if f.req.Newest && f.req.Limit > 0 { // like tail -f, it begins with the last few
		if f.req.From, err = f.findStart(ctx, conn); err != nil {
			return err
		}
	}
	if !f.Listed {
		_ = f.a.NoteOmittedSites(ctx, conn, f.sites) // The stream reports a failure, and has no exit status.
	}
	f.Listed, f.req.Follow, f.req.Newest, f.req.Limit = true, true, false, 0
	f.TellBack()
	return cmp.Or[error](f.stream(ctx, conn, f.print), call.Errorf(call.Unavailable, "the overlord closed the stream"))
}

// findStart returns the index of the oldest record within the limit.
func (f *auditFollower) findStart(ctx context.Context, conn *client.Conn) (oldest uint64, err error) {
	f.req.Follow = false
	rows := 0
	err = f.stream(ctx, conn, func(d document.Record) error {
		rows++
		if f.limit.Cuts(rows) {
			f.limit.NoteCut()
		} else {
			oldest = d.Index
		}
		return nil
	})
	return oldest, err
}

func (f *auditFollower) stream(ctx context.Context, conn *client.Conn, take func(document.Record) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.Audit.List(ctx, f.req)
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	for stream.Receive() {
		if err := take(document.RecordOf(stream.Msg())); err != nil {
			cancel()
			return err
		}
	}
	return stream.Err()
}

func (f *auditFollower) print(d document.Record) (err error) {
	if f.a.Output == cli.OutText {
		err = f.a.Text("%s\n", f.a.recordText(d))
	} else {
		err = f.a.JSONLine(d)
	}
	if err = cmp.Or(err, f.a.Flush()); err != nil {
		return err
	}
	if f.req.From = d.Index + max(d.Removed, 1); f.cursor != nil {
		_, err = f.cursor.WriteAt(fmt.Appendf(nil, "%*d\n", cursorSize-1, f.req.From), 0)
	}
	return err
}
