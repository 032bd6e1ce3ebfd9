package miniontest

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Desk answers one method at an overlord with a list of answers: texts and errors. It repeats the last one.
type Desk struct {
	mu      sync.Mutex
	answers []any
	asked   []string
}

// NewDesk replaces o.Serve.
func NewDesk(o *Overlord, method string, answers ...any) *Desk {
	d := &Desk{answers: answers}
	o.Serve = func(m string, args []byte) ([]byte, error) {
		if m != method {
			return []byte("{}"), nil
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		answer := d.answers[min(len(d.asked), len(d.answers)-1)]
		d.asked = append(d.asked, string(args))
		if err, ok := answer.(error); ok {
			return nil, err
		}
		return []byte(answer.(string)), nil
	}
	return d
}

// Calls returns the arguments of each call so far.
func (d *Desk) Calls() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.asked)
}

// Position returns an overlord's answer to events or records.
func Position(n int) string { return fmt.Sprintf(`{"next":%d}`, n) }

// Office grants certificates, as an overlord's API does.
type Office struct {
	apipbconnect.UnimplementedEnrolServiceHandler
	f     *Fleet
	Now   func() time.Time // for the certificates
	token string

	mu      sync.Mutex
	Pending int // answers to give before the request is granted
	asked   int
}

// NewOffice returns an office that knows the token "secret".
func NewOffice(f *Fleet) *Office { return &Office{f: f, Now: time.Now, token: "secret"} }

// Request implements the enrolment service.
func (o *Office) Request(_ context.Context, req *apipb.EnrolRequest) (*apipb.EnrolResponse, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.asked++
	if o.Pending > 0 && req.Token != o.token {
		o.Pending--
		return &apipb.EnrolResponse{State: apipb.EnrolResponse_PENDING, RetryAfterMs: 200, Detail: "waits"}, nil
	}
	r, err := pki.ParseRequest(req.Csr)
	if err != nil {
		return nil, err
	}
	cert, err := o.f.Issuing.Sign(pki.Template{Identity: r.Identity, PublicKey: r.PublicKey}, o.Now())
	if err != nil {
		return nil, err
	}
	list, err := pki.SignRevocations(o.f.Root, pki.NewRevocations().Add(time.Now()))
	if err != nil {
		return nil, err
	}
	return &apipb.EnrolResponse{
		State: apipb.EnrolResponse_GRANTED, Chain: [][]byte{cert.Raw, o.f.Issuing.Cert.Raw, o.f.Root.Cert.Raw}, Revocations: list,
	}, nil
}

// ListenWith makes an overlord that also grants certificates.
func (o *Overlord) ListenWith(of *Office) *Overlord {
	o.T.Helper()
	ln := Must[net.Listener](o.T)(net.Listen("tcp", "127.0.0.1:0"))
	o.Addr = ln.Addr().String()
	opt := o.TLS()
	l := session.NewListener(ln, session.ListenOptions{
		Fleet: opt, HTTP: &opt, Serve: func(ctx context.Context, conn *tls.Conn) { o.Run(ctx, conn) },
	})
	mux := http.NewServeMux()
	mux.Handle(apipbconnect.NewEnrolServiceHandler(of))
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	Background(o.T, func(ctx context.Context) {
		go func() { _ = srv.Serve(l.HTTP()) }() // ends with the listener
		_ = l.Run(ctx)
		_ = srv.Close()
	})
	return o
}

// Requests returns the number of requests so far.
func (o *Office) Requests() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.asked
}

// SetClock replaces Now while the office serves.
func (o *Office) SetClock(now func() time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Now = now
}
