// Package notify sends events to people, by mail or through a webhook.
package notify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/mail"
	"net/url"
	"path"
	"strings"

	"dominion/internal/event"
	"dominion/internal/truncate"
)

// Hook is a destination for events. It has either To or URL.
type Hook struct {
	To       []string `json:"to,omitempty"`
	From     string   `json:"from,omitempty"`
	SMTP     string   `json:"smtp,omitempty"` // host:port
	User     string   `json:"user,omitempty"`
	Password string   `json:"password,omitempty"`
	URL      string   `json:"url,omitempty"`
}

// Check validates the hook's URL or mail addresses.
func (h Hook) Check() error {
	if len(h.To) == 0 {
		if u, err := url.Parse(h.URL); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return errors.New("the webhook's URL must begin with https:// or http:// and a host")
		}
		return nil
	}
	for _, text := range append([]string{h.From}, h.To...) {
		if a, err := mail.ParseAddress(text); err != nil || a.Address != text {
			return fmt.Errorf("%q is not a mail address such as oncall@example.org", text)
		}
	}
	return nil
}

// String describes the destination without secrets. It omits a webhook's path, which is often secret.
func (h Hook) String() string {
	if u, err := url.Parse(h.URL); err == nil && u.Host != "" {
		return "webhook at " + u.Host
	}
	return "mail to " + strings.Join(h.To, ", ") + " through " + h.SMTP
}

// Send delivers an event. raw is the JSON that the overlord passes to hooks.
func (h Hook) Send(ctx context.Context, raw []byte) error {
	var e event.Event
	err := json.Unmarshal(raw, &e)
	switch {
	case err != nil:
		return fmt.Errorf("read the event: %w", err)
	case h.URL != "":
		err = h.post(ctx, e, raw)
	default:
		err = h.mail(ctx, e)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", h, err)
	}
	return nil
}

func summary(e event.Event) string {
	return fmt.Sprintf("%s: %s: %s", e.Level, truncate.Line(path.Join(e.Way, cmp.Or(e.Machines, e.Machine)), 100), e.Name)
}

// post sends the event with a key "text", which chat services display. They read <…> as a mention or a
// link, so the text is escaped.
func (h Hook) post(ctx context.Context, e event.Event, raw []byte) error {
	text := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(summary(e) + ": " + e.Text)
	body, err := json.Marshal(map[string]any{"text": text, "event": json.RawMessage(raw)})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL, bytes.NewReader(body))
	if err != nil {
		return errors.Unwrap(err) // without the URL
	}
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return errors.Unwrap(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return errors.New(resp.Status)
	}
	return nil
}
