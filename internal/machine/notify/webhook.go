package notify

import (
	"bytes"
	"context"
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

	"dominion/internal/sys/retry"
	"dominion/internal/sys/sockets"
)

const (
	directTime    = 2 * time.Second // A direct connection gets this long if the environment has a proxy.
	maxAnswer     = 16 << 10        // bytes of an answer's headers, and of its body
	maxRetryAfter = time.Hour
)

// post sends alerts by HTTP. A proxy that is configured is always used. The environment's proxy is used only when no
// direct connection comes about, because it is often meant for other programs.
func (h Hook) post(ctx context.Context, site Site, alerts []Alert) error {
	body, err := json.Marshal(h.body(alerts, time.Now()))
	if err != nil {
		return err
	}
	req, err := h.newRequest(ctx, body)
	if err != nil {
		return err
	}
	direct, trusted := site.dialer(), new(net.Dialer)
	switch {
	case h.Proxy == None:
		return h.exchange(req, site, direct, nil)
	case h.Proxy != "":
		proxy, err := ParseProxy(h.Proxy)
		if err != nil {
			return err
		}
		return h.exchange(req, site, direct, proxy)
	case site.Proxy != nil:
		return h.exchange(req, site, trusted, site.Proxy)
	}
	proxy, _ := http.ProxyFromEnvironment(req) // A variable that cannot be read is no proxy.
	if proxy == nil {
		return h.exchange(req, site, direct, nil)
	}
	direct.Timeout = directTime
	err = h.exchange(req, site, direct, nil)
	if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" || errors.Is(err, ErrLocal) {
		return err
	}
	req.Body = io.NopCloser(bytes.NewReader(body))
	return h.exchange(req, site, trusted, proxy)
}

func (h Hook) newRequest(ctx context.Context, body []byte) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	for _, line := range h.Headers {
		name, value, _ := strings.Cut(line, ":")
		req.Header.Add(name, strings.TrimSpace(value))
	}
	if req.Header.Get("Content-Type") == "" {
		req.Header.Set("Content-Type", "application/json")
	}
	switch u := req.URL; {
	case h.Kind() == Discord: // Otherwise Discord answers before it knows whether the message is saved.
		query := u.Query()
		query.Set("wait", "true")
		u.RawQuery = query.Encode()
	case h.Kind() == Alertmanager && !strings.HasSuffix(u.Path, "/alerts"):
		u.Path = strings.TrimSuffix(u.Path, "/") + "/api/v2/alerts"
	}
	return req, nil
}

// exchange makes the request, and judges the answer. It follows no redirect: that would take the secrets elsewhere.
func (h Hook) exchange(req *http.Request, site Site, dialer *net.Dialer, proxy *url.URL) error {
	if proxy != nil {
		if err := site.checkBehindProxy(req.Context(), req.URL.Hostname()); err != nil {
			return err
		}
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return sockets.From(ctx).Dial(ctx, dialer, network, address)
	}
	client := http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy: http.ProxyURL(proxy), DialContext: dial, TLSClientConfig: h.tlsConfig(""),
			ForceAttemptHTTP2: true, DisableKeepAlives: true, MaxResponseHeaderBytes: 4 * maxAnswer,
			OnProxyConnectResponse: func(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
				if resp.StatusCode == http.StatusOK {
					return nil
				}
				text := fmt.Sprintf("the proxy %s responded with %s", proxy.Host, h.quote(resp.Status))
				return &Failure{Text: text, Lasting: resp.StatusCode/100 == 4}
			},
		},
	}
	resp, err := client.Do(req) //nolint:gosec // The address is the purpose of a hook, and the dialer guards it.
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 == 2 && h.Kind() != Teams {
		return nil
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer)) // The status counts even if the body breaks off.
	return h.judge(resp, string(body), time.Now())
}

func (h Hook) judge(resp *http.Response, body string, now time.Time) error {
	code := resp.StatusCode
	if code/100 == 2 {
		if !strings.Contains(body, "endpoint returned HTTP error") { // The connectors of Teams refuse with 200.
			return nil
		}
		code = http.StatusServiceUnavailable
	}
	f := &Failure{
		Text: strings.TrimSuffix(h.quote(resp.Status+": "+body), ":"),
		Lasting: code < 500 &&
			!slices.Contains([]int{http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests}, code),
		Content: code == http.StatusBadRequest || code == http.StatusRequestEntityTooLarge ||
			code == http.StatusUnprocessableEntity,
		RetryAfter: min(retry.ReadAfter(resp.Header, now), maxRetryAfter),
	}
	if code/100 == 3 {
		f.Text = h.quote(resp.Status) + "; redirects are not followed, so specify the final URL"
	}
	return f
}
