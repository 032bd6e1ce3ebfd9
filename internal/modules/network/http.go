package network

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/systemca"
	"dominion/internal/text/truncate"
	"dominion/module"
)

const (
	maxBody   = 1 << 20  // bytes that are searched
	maxHeader = 64 << 10 // bytes
	maxDetail = 512      // bytes
)

// HTTPIn is the input of http.
type HTTPIn struct {
	URL      string       `json:"url" doc:"http or https URL; the machine connects directly, without a proxy" required:"true" pattern:"https?://.+" max:"4095"`
	Status   int          `json:"status" doc:"the expected status; 0 means any from 200 to 299" default:"0" min:"0" max:"599"`
	Contains string       `json:"contains" doc:"literal text that the first MiB of the body must contain" max:"4096"`
	Host     string       `json:"host" doc:"the name for the Host header and the server's certificate, if it is not the URL's" max:"253" pattern:"[A-Za-z0-9_.-]*"`
	CA       module.Bytes `json:"ca,omitempty" doc:"certificates in PEM that this call trusts in place of the machine's, such as a self-signed one; use ca=@FILE" max:"65536"`
	Seconds  float64      `json:"seconds" doc:"how long to wait" default:"10" min:"0.01" max:"50" unit:"seconds"`
}

// Requested is the answer of http. It has no text of the response, because results are stored and widely read.
type Requested struct {
	OK     bool    `json:"ok" doc:"whether the response came in time, with the expected status and text"`
	Status int     `json:"status" doc:"the HTTP status; 0 if there was no response"`
	Millis float64 `json:"millis" doc:"how long it took, in milliseconds"`
	Detail string  `json:"detail,omitempty" doc:"why ok is false"`
}

func probeHTTP(ctx context.Context, _ *module.Env, in HTTPIn) (Requested, error) {
	within, cancel := context.WithTimeout(ctx, time.Duration(in.Seconds*float64(time.Second)))
	defer cancel()
	req, err := http.NewRequestWithContext(within, http.MethodGet, in.URL, nil)
	if err != nil || req.URL.Hostname() == "" {
		return Requested{}, call.Errorf(call.Invalid, "invalid url: expected one such as http://localhost:8080/health")
	}
	req.Host = in.Host
	roots, err := in.chooseRoots()
	if err != nil {
		return Requested{}, err
	}

	began := time.Now()
	out, err := in.send(req, roots)
	if err != nil && contextEnded(ctx) {
		return Requested{}, context.Cause(ctx)
	}
	out.Millis = float64(time.Since(began).Microseconds()) / 1000
	if err != nil {
		out.Detail = truncate.Line(in.describeFailure(err), maxDetail)
	}
	return out, nil
}

func (in HTTPIn) chooseRoots() (*x509.CertPool, error) {
	if len(in.CA) == 0 {
		return systemca.Pool(), nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(in.CA) {
		return nil, call.Errorf(call.Invalid, "ca contains no certificate in PEM; to send a local file, use ca=@FILE")
	}
	return roots, nil
}

// send follows no redirect, so that a policy's condition on the URL holds.
func (in HTTPIn) send(req *http.Request, roots *x509.CertPool) (Requested, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, ServerName: in.Host}
	if len(in.CA) > 0 {
		config.InsecureSkipVerify = true // VerifyConnection does it.
		config.VerifyConnection = func(s tls.ConnectionState) error {
			return verifyOwnCertificate(s.PeerCertificates, roots, cmp.Or(in.Host, req.URL.Hostname()))
		}
	}
	client := http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			TLSClientConfig:        config,
			DisableKeepAlives:      true,
			MaxResponseHeaderBytes: maxHeader,
		},
	}
	response, err := client.Do(req) //nolint:gosec // To ask for the signed URL is what the method is for.
	if err != nil {
		return Requested{}, err
	}
	defer response.Body.Close()

	out := Requested{Status: response.StatusCode}
	switch {
	case in.Status == 0 && out.Status/100 != 2:
		out.Detail = "expected a status from 200 to 299"
		return out, nil
	case in.Status != 0 && out.Status != in.Status:
		out.Detail = fmt.Sprintf("expected the status %d", in.Status)
		return out, nil
	case in.Contains == "":
		out.OK = true
		return out, nil
	}

	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	if err != nil {
		return out, err
	}
	switch {
	case bytes.Contains(body, []byte(in.Contains)):
		out.OK = true
	case len(body) == maxBody:
		out.Detail = "the first MiB of the body does not contain the text"
	default:
		out.Detail = "the body does not contain the text"
	}
	return out, nil
}

// verifyOwnCertificate also accepts a certificate that has the name only as its common name, as curl does. That is what
// openssl req makes by default.
func verifyOwnCertificate(chain []*x509.Certificate, roots *x509.CertPool, name string) error {
	leaf := chain[0]
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), DNSName: name}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	hasOtherNames := len(leaf.DNSNames)+len(leaf.IPAddresses) > 0
	if !hasOtherNames && strings.EqualFold(leaf.Subject.CommonName, name) {
		options.DNSName = ""
	}

	if _, err := leaf.Verify(options); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

// describeFailure leaves out the errors of net/http's parser, which quote what the server has sent.
func (in HTTPIn) describeFailure(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Sprintf("no complete response within %gs", in.Seconds)
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Error()
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return e.Error() + in.adviseOnCertificate(e)
	}
	if e, ok := errors.AsType[*url.Error](err); ok && errors.Is(e.Err, http.ErrSchemeMismatch) {
		return "the server does not use TLS on this port; use http://"
	}
	return "the response is incomplete, or is not valid HTTP"
}

func (in HTTPIn) adviseOnCertificate(err error) string {
	switch {
	case errors.As(err, new(x509.HostnameError)) && len(in.CA) == 0:
		return "; give the certificate's name with host=NAME, and a certificate of your own with ca=@FILE"
	case errors.As(err, new(x509.HostnameError)):
		return "; give the certificate's name with host=NAME"
	case !errors.As(err, new(x509.UnknownAuthorityError)):
		return ""
	case len(in.CA) > 0:
		return "; ca has neither that certificate nor its issuer"
	}
	return "; to trust it for this call, add ca=@FILE"
}
