package support

import (
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
)

// maxRecords limits the events, and the records of the audit log.
const maxRecords = 1000

// listOverlordSources returns the questions to the overlord. Each has its own connection, so none waits for another.
func listOverlordSources(dial func(context.Context) (*client.Conn, error)) []source {
	ask := func(name string, question func(context.Context, *client.Conn) ([]byte, error)) source {
		return source{name, func(ctx context.Context) ([]byte, error) {
			conn, err := dial(ctx)
			if err != nil {
				return nil, err
			}
			defer conn.Close()
			return question(ctx, conn)
		}}
	}
	return []source{
		ask("status.json", askStatus), ask("machines.json", askMachines), ask("events.json", askEvents),
		ask("denied.json", askDenials),
	}
}

// plainSubjects are the subjects of the notices that quote no error, no file and no comment.
const plainSubjects = "address cleanup ephemeral events map mistakes outage rename revocations unreached"

func askStatus(ctx context.Context, conn *client.Conn) ([]byte, error) {
	resp, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return nil, err
	}

	status := document.StatusOf(resp)
	for i, n := range status.Notices {
		if !hasWord(plainSubjects, n.Subject) {
			status.Notices[i].Text = keepPhrases(n.Text)
		}
	}
	return fields{
		plain: `name version started time minions connected pending_requests running_jobs log_id log_size
			revocation_number root_key_here pin root_host parent address since nodes all held claimed delegate next_end
			ending kind subject names count away ends text policy_warnings away_names cloned_names refusing
			refusing_names notices level store_bytes`,
		free: "audit_problem store_problem store_warning",
	}.encode(status)
}

func askMachines(ctx context.Context, conn *client.Conn) ([]byte, error) {
	resp, err := conn.Fleet.Minions(ctx, &apipb.MinionsRequest{})
	if err != nil {
		return nil, err
	}

	machines := []document.Minion{}
	for _, m := range resp.GetMinions() {
		machines = append(machines, document.MinionOf(m))
	}
	return fields{
		plain: "name connected since last_seen version address fingerprint cert_expires dial_address overlord cloned " +
			"ephemeral",
		free: "problem",
	}.encode(machines)
}

// askEvents leaves out the texts and values, which can quote the output of a job or a check.
func askEvents(ctx context.Context, conn *client.Conn) ([]byte, error) {
	stream, err := conn.Events.Events(ctx, &apipb.EventsRequest{Open: true, Limit: maxRecords})
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // The stream is finished or abandoned.

	events := []document.Event{}
	for len(events) < maxRecords && stream.Receive() {
		for _, e := range stream.Msg().GetEvents() {
			events = append(events, document.EventOf(e))
		}
	}
	if err := stream.Err(); err != nil {
		return nil, err
	}
	return fields{plain: "machine machines way name level time since"}.encode(events)
}

// askDenials returns the newest refusals of the audit log.
func askDenials(ctx context.Context, conn *client.Conn) ([]byte, error) {
	ask := &apipb.AuditListRequest{Action: "denied", Newest: true, Limit: maxRecords}
	stream, err := conn.Audit.List(ctx, ask)
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // The stream is finished or abandoned.

	denials := []map[string]any{}
	for len(denials) < maxRecords && stream.Receive() {
		var r auditpb.Record
		if err := proto.Unmarshal(stream.Msg().GetBody(), &r); err != nil {
			return nil, err
		}
		denial := map[string]any{"time": document.TimeOfMs(r.GetTimeMs()), "actor": r.GetActor(), "why": r.GetDetail()}
		if method, _, _ := strings.Cut(r.GetDetail(), ":"); call.CheckMethod(method) == nil {
			denial["method"] = method
		}
		denials = append(denials, denial)
	}
	if err := stream.Err(); err != nil {
		return nil, err
	}
	return fields{plain: "time actor method", free: "why"}.encode(denials)
}
