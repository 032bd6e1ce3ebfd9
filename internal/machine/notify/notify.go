// Package notify sends alerts to people: by mail, to chat and paging services, or through a webhook. It makes single
// attempts. The overlord's package alerts has the queues.
package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/mail"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// The kinds of destinations.
const (
	Mail         = "mail"
	Webhook      = "webhook"
	Slack        = "slack"
	Mattermost   = "mattermost"
	Discord      = "discord"
	Teams        = "teams"
	PagerDuty    = "pagerduty"
	Alertmanager = "alertmanager"
)

// Kinds lists the kinds of destinations.
func Kinds() []string {
	return []string{Mail, Webhook, Slack, Mattermost, Discord, Teams, PagerDuty, Alertmanager}
}

// The values of Hook.TLS, and the value of Hook.Proxy that asks for a direct connection.
const (
	StartTLS    = "starttls"
	ImplicitTLS = "implicit"
	None        = "none"
)

// Limits of a destination.
const (
	MaxSettings   = 48 << 10 // bytes of JSON
	maxRecipients = 100
	maxTimeout    = 10 * time.Minute
)

// DefaultTimeout limits one attempt, unless the destination or the site sets a limit.
const DefaultTimeout = 30 * time.Second

// Hook is a destination for alerts. It has either To or URL. DestinationSettings in the API describes the fields.
type Hook struct {
	Service  string        `json:"service,omitempty"` // Service is the kind; it is empty for mail and webhook.
	To       []string      `json:"to,omitempty"`
	From     string        `json:"from,omitempty"`
	SMTP     string        `json:"smtp,omitempty"`
	User     string        `json:"user,omitempty"`
	Password string        `json:"password,omitempty"`
	TLS      string        `json:"tls,omitempty"`
	EHLO     string        `json:"ehlo,omitempty"`
	URL      string        `json:"url,omitempty"`
	Key      string        `json:"key,omitempty"`
	Headers  []string      `json:"headers,omitempty"`
	Proxy    string        `json:"proxy,omitempty"`
	CA       string        `json:"ca,omitempty"`
	Timeout  time.Duration `json:"timeout_ns,omitempty"`
	Level    event.Level   `json:"level,omitempty"`
	Groups   []string      `json:"groups,omitempty"`

	MergeOffline uint32 `json:"merge_offline,omitempty"`
}

// Kind returns one of Kinds.
func (h Hook) Kind() string {
	if len(h.To) > 0 {
		return Mail
	}
	return cmp.Or(h.Service, Webhook)
}

// Pages reports whether the service keeps alerts open until they end. It has no use for an ok that ends nothing.
func (h Hook) Pages() bool { return h.Kind() == PagerDuty || h.Kind() == Alertmanager }

// Recipients returns the mail addresses, each of which has a queue. Other kinds have one recipient without a name.
func (h Hook) Recipients() []string {
	if len(h.To) == 0 {
		return []string{""}
	}
	return slices.Compact(slices.Sorted(slices.Values(h.To)))
}

// Check validates the settings. Its errors contain no secret.
func (h Hook) Check() error {
	switch {
	case !slices.Contains(Kinds(), h.Kind()):
		return fmt.Errorf("%.40q is not a valid kind of destination; available: %s",
			h.Service, strings.Join(Kinds(), ", "))
	case len(h.To) == 0 && h.URL == "" && h.SMTP != "":
		return errors.New("mail requires at least one recipient")
	case h.Level > event.Critical:
		return fmt.Errorf("%w: %d", event.ErrLevel, h.Level)
	case h.Timeout < 0 || h.Timeout > maxTimeout:
		return fmt.Errorf("the timeout must be between 0 and %s", maxTimeout)
	case h.MergeOffline > 0 && !h.Pages():
		return errors.New("--merge-offline applies only to pagerduty and alertmanager; other destinations already " +
			"get a single message")
	case len(h.encode()) > MaxSettings:
		return fmt.Errorf("the settings are larger than %d bytes; include only the CA certificate that is needed",
			MaxSettings)
	case h.CA != "" && len(h.certificates()) == 0:
		return errors.New("the CA file contains no certificate in PEM format")
	}
	for _, group := range h.Groups {
		if ref, err := target.GroupRef(group); err != nil || ref != group {
			return fmt.Errorf("%.80q is not a valid group name", group)
		}
	}
	if h.Kind() == Mail {
		return h.checkMail()
	}
	return h.checkWebhook()
}

var (
	ehloShape   = lazyregexp.New(`^[A-Za-z0-9\[][A-Za-z0-9._:\]-]{0,252}$`)
	headerShape = lazyregexp.New(`^[A-Za-z0-9_.-]+:[^\x00-\x08\x0a-\x1f\x7f]*$`)
)

func (h Hook) checkMail() error {
	for _, text := range append([]string{cmp.Or(h.From, h.To[0])}, h.To...) {
		if a, err := mail.ParseAddress(text); err != nil || a.Address != text {
			return fmt.Errorf("%.80q is not a mail address such as oncall@example.org", text)
		}
	}
	switch host, port, err := net.SplitHostPort(h.SMTP); {
	case err != nil || host == "" || truncate.Line(h.SMTP, 300) != h.SMTP:
		return fmt.Errorf("the mail server %.80q is not HOST:PORT", h.SMTP)
	case !isPort(port):
		return fmt.Errorf("the mail server %.80q must have a port from 1 to 65535", h.SMTP)
	case len(h.To) > maxRecipients:
		return fmt.Errorf("too many recipients (the limit is %d); use a mailing list", maxRecipients)
	case !slices.Contains([]string{"", StartTLS, ImplicitTLS, None}, h.TLS):
		return fmt.Errorf("%.40q is not a valid TLS mode; use starttls, implicit or none", h.TLS)
	case h.EHLO != "" && !ehloShape().MatchString(h.EHLO):
		return fmt.Errorf("%.80q is not a valid host name for EHLO", h.EHLO)
	case h.Service+h.URL+h.Key+h.Proxy != "" || len(h.Headers) > 0:
		return errors.New("a mail destination cannot have a URL, key, header or proxy")
	}
	return nil
}

// isPort accepts the name of a service too, as the dialler does.
func isPort(text string) bool {
	n, err := strconv.Atoi(text)
	return errors.Is(err, strconv.ErrSyntax) || n >= 1 && n <= math.MaxUint16
}

func (h Hook) checkWebhook() error {
	u, err := url.Parse(h.URL)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return errors.New("the webhook's URL must begin with https:// or http:// and a host")
	}
	if !isPort(u.Port()) {
		return errors.New("the webhook's URL needs a port from 1 to 65535")
	}
	for i, line := range h.Headers {
		name, _, _ := strings.Cut(strings.ToLower(line), ":")
		if !headerShape().MatchString(line) {
			return fmt.Errorf("header %d is not one line of the form Name: value", i+1)
		}
		if slices.Contains([]string{"host", "content-length", "transfer-encoding", "connection", "upgrade"}, name) {
			return fmt.Errorf("the header %s cannot be set", name)
		}
	}
	switch {
	case h.Service == Mail || h.Service == Webhook || h.TLS+h.EHLO != "":
		return errors.New("a TLS mode and an EHLO name apply only to mail, and mail requires recipients")
	case (h.Key != "") != (h.Kind() == PagerDuty):
		return errors.New("an integration key is required for pagerduty, and not allowed for other destinations")
	case h.Proxy != "" && h.Proxy != None:
		_, err := ParseProxy(h.Proxy)
		return err
	}
	return nil
}

// String describes the destination without secrets. It omits a webhook's path, which is often secret.
func (h Hook) String() string {
	if u, err := url.Parse(h.URL); err == nil && u.Host != "" {
		return h.Kind() + " at " + u.Host
	}
	return "mail to " + strings.Join(h.To, ", ") + " through " + h.SMTP
}

// Failure is the error of an attempt to deliver. Its text contains no secret.
type Failure struct {
	Text       string
	Lasting    bool          // Somebody must probably change something.
	Content    bool          // The message was refused, and another one may pass.
	RetryAfter time.Duration // The destination has asked for this pause.
}

func (f *Failure) Error() string { return f.Text }

// Send makes one attempt to deliver alerts to one of Recipients, as one message. Fit says how many a message holds.
// The error is a *Failure.
func (h Hook) Send(ctx context.Context, site Site, recipient string, alerts []Alert) error {
	limit := cmp.Or(h.Timeout, site.Timeout, DefaultTimeout)
	ctx, stop := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response within %s", limit))
	defer stop()
	var err error
	if h.Kind() == Mail {
		h.To, err = []string{recipient}, h.sendMail(ctx, site, recipient, alerts)
	} else {
		err = h.post(ctx, site, alerts)
	}
	if err == nil {
		return nil
	}
	f, known := errors.AsType[*Failure](err)
	if !known {
		f = h.explain(cmp.Or(context.Cause(ctx), err))
	}
	f.Text = h.String() + ": " + f.Text
	return f
}

// SendAll is Send for each recipient. One that fails does not keep the others from their message.
func (h Hook) SendAll(ctx context.Context, site Site, alerts ...Alert) error {
	var failed []string
	for _, to := range h.Recipients() {
		if err := h.Send(ctx, site, to, alerts); err != nil {
			failed = append(failed, err.Error())
		}
	}
	switch n := len(h.Recipients()); len(failed) {
	case 0:
		return nil
	case n:
		return errors.New(strings.Join(failed, "; "))
	default:
		return fmt.Errorf("delivered to %d of %d recipients; %s", n-len(failed), n, strings.Join(failed, "; "))
	}
}

// Test sends a test. Paging services ignore an ok that ends nothing, so they get a warning that ends by itself.
func (h Hook) Test(ctx context.Context, site Site) error {
	ok := TestAlert()
	warning := ok
	warning.Level, warning.brief = event.Warning, true
	switch h.Kind() {
	case Alertmanager:
		return h.SendAll(ctx, site, warning)
	case PagerDuty:
		if err := h.SendAll(ctx, site, warning); err != nil {
			return err
		}
	}
	return h.SendAll(ctx, site, ok)
}
