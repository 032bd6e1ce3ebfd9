package terminals

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"

	"dominion/api/apierr"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
)

// maxQuestion limits a request for a proof of enrolment, in bytes. It has up to 64 checkpoints.
const maxQuestion = 256 << 10

// Handler returns the HTTP routes of streams. The caller must put them behind operator authentication.
func (sv *Service) Handler() http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, f func(http.ResponseWriter, *http.Request, route) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			rt, err := sv.routeRequest(r)
			if err == nil {
				err = f(w, r, rt)
			}
			if err != nil {
				sv.refuse(w, err)
			}
		})
	}
	handle("GET "+stream.Path+"{job}", sv.serveStream)
	handle("POST "+stream.Path+"{job}/enrolment", sv.serveEnrolment)
	return mux
}

// routeRequest finds the caller's job that a request names.
func (sv *Service) routeRequest(r *http.Request) (route, error) {
	first, err := stream.DecodeFirst(r.Header.Get(stream.FirstHeader))
	if err != nil {
		return route{}, call.Errorf(call.Invalid, "%v", err)
	}
	operator := caller.From(r.Context()).Name
	isOwn := func(p *job.Plan) bool { return !p.Part && p.Operator == operator }
	return sv.awaitRoute(r.Context(), operator, r.PathValue("job"), first, isOwn)
}

func (sv *Service) refuse(w http.ResponseWriter, err error) {
	e, internal := apierr.ToPeer(err)
	if internal {
		sv.Log.Error("request for a stream failed", "error", err)
	}
	answer(w, http.StatusConflict, map[string]any{"code": uint32(call.CodeOf(err)), "detail": e.Message()})
}

func answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has left
}

// serveStream takes the connection over from HTTP, and carries the stream on it.
func (sv *Service) serveStream(w http.ResponseWriter, r *http.Request, rt route) error {
	if r.ProtoMajor != 1 || r.Header.Get("Upgrade") != stream.Protocol {
		return call.Errorf(call.Invalid, "a stream requires HTTP/1.1 with the header Upgrade: %s", stream.Protocol)
	}
	below, err := sv.attach(r.Context(), rt, session.MaxDuplexWindow)
	if err != nil {
		return err
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		sv.detach(rt, below, errOperatorGone)
		return err
	}
	var above io.ReadWriteCloser = conn // root's socket has no TLS
	header := "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + stream.Protocol + "\r\n"
	if len(rt.first) > 0 {
		header += stream.FirstHeader + ": 1\r\n"
	}
	if outer, ok := conn.(*tls.Conn); ok {
		link := stream.NewLink(outer, session.Below(outer))
		if above = link; r.Header.Get(stream.HeartbeatHeader) == "1" {
			link.UseHeartbeats()
			header += stream.HeartbeatHeader + ": 1\r\n"
		}
	}
	_, _ = io.WriteString(conn, header+"\r\n") // After an error, the relay's first read fails too.
	sv.relay(r.Context(), rt, above, below)
	return nil
}

func (sv *Service) serveEnrolment(w http.ResponseWriter, r *http.Request, rt route) error {
	var in stream.EnrolmentArgs
	if err := json.NewDecoder(io.LimitReader(r.Body, maxQuestion)).Decode(&in); err != nil {
		return call.Errorf(call.Invalid, "the request: %v", err)
	}
	done, err := access.RequestFrom(r.Context()).Acquire(r.Context())
	if err != nil {
		return err
	}
	out, err := sv.enrolment(r.Context(), rt, in)
	done()
	if err == nil {
		answer(w, http.StatusOK, out)
	}
	return err
}
