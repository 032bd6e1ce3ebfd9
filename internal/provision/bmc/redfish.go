package bmc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Paths of Redfish (DMTF DSP0266).
const (
	serviceRoot = "/redfish/v1"
	systemsPath = serviceRoot + "/Systems"
)

// Limits of one request.
const (
	dialTime    = 10 * time.Second
	requestTime = 30 * time.Second
	maxAnswer   = 1 << 20 // bytes
)

// UntrustedError says that a BMC's certificate is neither pinned nor signed by a known CA. The BMC got no password.
type UntrustedError struct {
	Pin     string // of the certificate that the BMC shows
	Changed bool   // another certificate is pinned
}

func (e *UntrustedError) Error() string {
	if e.Changed {
		return "the BMC's certificate is not the pinned one"
	}
	return "the BMC's certificate cannot be verified"
}

func pinOf(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return pinPrefix + hex.EncodeToString(sum[:])
}

// redfish is the driver for Redfish.
type redfish struct {
	Controller
	client *http.Client
	system string   // its path; empty: not known yet
	last   resource // the system, as state saw it
}

func newRedfish(c Controller) *redfish {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.Pin != "" {
		conf.InsecureSkipVerify = true //nolint:gosec // VerifyConnection compares the certificate with the pin
		conf.VerifyConnection = func(cs tls.ConnectionState) error {
			if pin := pinOf(cs.PeerCertificates[0]); pin != c.Pin {
				return &UntrustedError{Pin: pin, Changed: true}
			}
			return nil
		}
	}
	return &redfish{Controller: c, system: c.Address.System, client: &http.Client{
		Transport: &http.Transport{DialContext: (&net.Dialer{Timeout: dialTime}).DialContext, TLSClientConfig: conf, MaxResponseHeaderBytes: 64 << 10},
		Timeout:   requestTime,
		CheckRedirect: func(next *http.Request, via []*http.Request) error { // some BMCs add or remove a final slash
			host := func(u *url.URL) string { return strings.TrimSuffix(u.Host, ":443") }
			if len(via) > 3 || next.URL.Scheme != "https" || host(next.URL) != host(via[0].URL) || next.Method != via[0].Method {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}}
}

// resource has the members of a collection, a system or an error that the driver reads.
type resource struct {
	Members []struct {
		ID string `json:"@odata.id"`
	}
	PowerState string
	Actions    struct {
		Reset struct {
			Target string   `json:"target"`
			Types  []string `json:"ResetType@Redfish.AllowableValues"`
		} `json:"#ComputerSystem.Reset"`
	}
	Error struct {
		Message string                     `json:"message"`
		Details []struct{ Message string } `json:"@Message.ExtendedInfo"`
	} `json:"error"`
}

// errAnswer is wrapped by every error of parseResource.
var errAnswer = errors.New("the BMC's answer is not Redfish")

// parseResource decodes an answer. All paths in the result are below the root of Redfish.
func parseResource(b []byte) (resource, error) {
	var r resource
	if len(b) > maxAnswer {
		return resource{}, fmt.Errorf("%w: it has more than %d bytes", errAnswer, maxAnswer)
	}
	if json.Unmarshal(b, &r) != nil {
		return resource{}, errAnswer
	}
	ok := r.Actions.Reset.Target == "" || isResource(r.Actions.Reset.Target)
	for _, m := range r.Members {
		ok = ok && isResource(m.ID)
	}
	if !ok {
		return resource{}, fmt.Errorf("%w: a link leads out of %s", errAnswer, serviceRoot)
	}
	return r, nil
}

func (r *redfish) state(ctx context.Context) (_ State, err error) {
	if r.system == "" {
		if r.system, err = r.onlySystem(ctx); err != nil {
			return "", err
		}
	}
	system, err := r.get(ctx, r.system)
	if err != nil {
		return "", err
	}
	r.last = system
	state := map[string]State{"On": On, "Paused": On, "Off": Off, "PoweringOn": TurningOn, "PoweringOff": TurningOff}[system.PowerState]
	if state == "" {
		return "", fmt.Errorf("the BMC reports the power state %q", r.quote(system.PowerState))
	}
	return state, nil
}

// onlySystem returns the path of the BMC's system. It does not choose among several.
func (r *redfish) onlySystem(ctx context.Context) (string, error) {
	all, err := r.get(ctx, systemsPath)
	switch {
	case err != nil:
		return "", err
	case len(all.Members) == 0:
		return "", errors.New("the BMC lists no system")
	case len(all.Members) > 1:
		return "", fmt.Errorf("the BMC has %d systems; name one, as in bmc=%s%s", len(all.Members), r.Address, r.quote(all.Members[0].ID))
	}
	return all.Members[0].ID, nil
}

func (r *redfish) turn(ctx context.Context, to State) error {
	reset, kind := r.last.Actions.Reset, "ForceOff"
	if to == On {
		if kind = "On"; !slices.Contains(reset.Types, kind) && slices.Contains(reset.Types, "ForceOn") {
			kind = "ForceOn"
		}
	}
	target := cmp.Or(reset.Target, strings.TrimSuffix(r.system, "/")+"/Actions/ComputerSystem.Reset")
	_, err := r.request(ctx, http.MethodPost, target, []byte(`{"ResetType":"`+kind+`"}`))
	return err
}

func (r *redfish) get(ctx context.Context, path string) (resource, error) {
	b, err := r.request(ctx, http.MethodGet, path, nil)
	if err != nil {
		return resource{}, err
	}
	return parseResource(b)
}

// request returns the body of a successful answer.
func (r *redfish) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+r.Address.hostPort()+path, bytes.NewReader(body))
	if err != nil {
		return nil, r.failure(ctx, err)
	}
	req.SetBasicAuth(r.User, r.Password)
	req.Header.Set("Accept", "application/json")
	req.Header.Set("OData-Version", "4.0")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := r.client.Do(req)
	if err != nil {
		return nil, r.failure(ctx, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		return nil, r.failure(ctx, err)
	case resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden:
		return nil, fmt.Errorf("%w (HTTP status %d)", errForbidden, resp.StatusCode)
	case resp.StatusCode/100 != 2:
		refusal, _ := parseResource(b) // without one, the status must do
		text := refusal.Error.Message
		if details := refusal.Error.Details; len(details) > 0 {
			text = cmp.Or(details[0].Message, text)
		}
		return nil, fmt.Errorf("the BMC answers HTTP status %d: %s", resp.StatusCode, r.quote(cmp.Or(text, method+" "+path)))
	}
	return b, nil
}

// failure explains an error of the connection.
func (r *redfish) failure(ctx context.Context, err error) error {
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(e.UnverifiedCertificates) > 0 {
		return &UntrustedError{Pin: pinOf(e.UnverifiedCertificates[0])}
	}
	if e, ok := errors.AsType[*UntrustedError](err); ok {
		return e
	}
	if ctx.Err() != nil {
		return fmt.Errorf("the BMC does not answer: %w", context.Cause(ctx))
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	return fmt.Errorf("the BMC does not answer: %s", r.quote(err.Error()))
}
