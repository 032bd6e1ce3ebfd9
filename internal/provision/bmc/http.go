package bmc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
)

// Limits of one request.
const (
	dialTime    = 10 * time.Second
	requestTime = 30 * time.Second
	maxAnswer   = 1 << 20 // bytes
)

// newClient returns a client that talks to the BMC alone.
func (c Controller) newClient() *http.Client {
	return &http.Client{
		Transport: &http.Transport{DialTLSContext: c.dialTLS, MaxResponseHeaderBytes: 64 << 10},
		Timeout:   requestTime,
		CheckRedirect: func(next *http.Request, via []*http.Request) error { // Some BMCs add or remove a final slash.
			if len(via) > 3 || c.Address.ownPath(next.URL.String()) == "" || next.Method != via[0].Method {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}
}

// ownPath returns the path and the query of a link that a BMC gave. It returns "" if the link leads anywhere else.
func (a Address) ownPath(link string) string {
	u, err := url.Parse(link)
	if err != nil || u.User != nil || !strings.HasPrefix(u.Path, "/") || u.Scheme != "" && u.Scheme != "https" {
		return ""
	}
	there := Address{Protocol: a.Protocol, Host: strings.ToLower(u.Hostname()), Port: u.Port()}
	if path := u.RequestURI(); strings.HasPrefix(path, "/") && (u.Host == "" || there.Origin() == a.Origin()) {
		return path
	}
	return ""
}

// answer is a BMC's response.
type answer struct {
	status   int
	location string
	retryAt  time.Time // It is zero without Retry-After.
	body     []byte
}

func (e refusal) isLogin() bool { return e.status == http.StatusUnauthorized }

// isBusy reports whether the BMC may answer the same request later.
func (e refusal) isBusy() bool {
	return !e.retryAt.IsZero() || e.status == http.StatusServiceUnavailable || e.status == http.StatusTooManyRequests
}

// get reads a resource. It asks a busy BMC again.
func (r *redfish) get(ctx context.Context, path string) (resource, error) {
	deadline, _ := ctx.Deadline()
	for try := 1; ; try++ {
		a, err := r.request(ctx, http.MethodGet, path, nil)
		if err == nil {
			return parseResource(a.body)
		}
		e := refusalOf(err)
		hopeless := !e.isBusy() || e.retryAt.IsZero() && try >= turnTries || e.retryAt.After(deadline)
		if hopeless || await.Sleep(ctx, r.Pause) != nil {
			return resource{}, err
		}
	}
}

// request sends one request, but not before the time that the BMC has asked for. An answer that is no success comes
// with a *refusal.
func (r *redfish) request(ctx context.Context, method, path string, body []byte) (answer, error) {
	if wait := time.Until(r.busy.retryAt); wait > 0 {
		if deadline, _ := ctx.Deadline(); r.busy.retryAt.After(deadline) || await.Sleep(ctx, wait) != nil {
			return answer{}, new(r.busy)
		}
	}
	a, err := r.exchange(ctx, method, path, body)
	if err != nil {
		return a, r.explainFailure(ctx, err)
	}
	if a.status/100 == 2 {
		return a, nil
	}
	e := refusal{status: a.status, text: "the BMC answers " + r.explainStatus(a, method+" "+path)}
	switch {
	case e.isLogin():
		e.text = "the BMC rejected the user name or password (" + r.explainStatus(a, "") + ")"
	case a.status == http.StatusForbidden:
		e.text = "the BMC denied the request (" + r.explainStatus(a, "check the user's role and password") + ")"
	case !a.retryAt.IsZero():
		e.retryAt = a.retryAt
		e.text += fmt.Sprintf(" (retry after %s)", max(time.Until(a.retryAt), 0).Round(time.Second))
		r.busy = e
	}
	return a, &e
}

func (r *redfish) exchange(ctx context.Context, method, path string, body []byte) (answer, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+r.Address.hostPort()+path, bytes.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	req.SetBasicAuth(r.User, r.Password)
	req.Header.Set("Accept", "application/json")
	req.Header.Set("OData-Version", "4.0")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := r.client.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close()
	a := answer{status: resp.StatusCode, location: resp.Header.Get("Location")}
	if wait := retry.ReadAfter(resp.Header, time.Now()); wait > 0 {
		a.retryAt = time.Now().Add(wait)
	}
	a.body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	return a, err
}

// explainStatus returns the status of an answer with the BMC's reason, or else with the other text.
func (r *redfish) explainStatus(a answer, other string) string {
	parsed, err := parseResource(a.body)
	reason := parsed.reason()
	if text := strings.TrimSpace(string(a.body)); err != nil && text != "" && text[0] != '<' && text[0] != '{' {
		reason = text
	}
	return strings.TrimSuffix(fmt.Sprintf("HTTP status %d: %s", a.status, r.quote(cmp.Or(reason, other))), ": ")
}

// explainFailure explains an error of the connection.
func (r *redfish) explainFailure(ctx context.Context, err error) error {
	if e, ok := errors.AsType[*UntrustedError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*handshakeError](err); ok {
		return e
	}
	if ctx.Err() != nil {
		return fmt.Errorf("the BMC does not answer: %w", context.Cause(ctx))
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
		if e.Timeout() {
			return errors.New("the BMC does not answer in time")
		}
	}
	return fmt.Errorf("the BMC does not answer: %s", r.quote(err.Error()))
}
