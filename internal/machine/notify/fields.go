package notify

import (
	"fmt"
	"net/url"
	"strings"

	"dominion/internal/machine/event"
	"dominion/internal/text/phrase"
	"dominion/internal/text/preview"
)

// ListFields returns all settings for a comparison, under the names of their flags.
func (h Hook) ListFields() []preview.Field {
	address := preview.Secret("url", h.URL)
	if u, err := url.Parse(h.URL); err == nil && u.Host != "" {
		address.Shown = u.Host + " (the rest is secret)"
	}

	fields := []preview.Field{
		{Name: "kind", Value: h.Kind()},
		{Name: "to", Value: strings.Join(h.To, ", ")},
		{Name: "from", Value: h.From},
		{Name: "smtp", Value: h.SMTP},
		{Name: "user", Value: h.User},
		preview.Secret("password", h.Password),
		{Name: "tls", Value: h.TLS},
		{Name: "ehlo", Value: h.EHLO},
		address,
		preview.Secret("key", h.Key),
		preview.Secret("header", strings.Join(h.Headers, "\n")),
		preview.Secret("proxy", h.Proxy),
		{Name: "ca", Value: h.CA, Shown: "(certificates)"},
		{Name: "group", Value: strings.Join(h.Groups, ", ")},
	}
	if h.Timeout != 0 {
		fields = append(fields, preview.Field{Name: "timeout", Value: phrase.Duration(h.Timeout)})
	}
	if h.Level != event.OK {
		fields = append(fields, preview.Field{Name: "level", Value: h.Level.String()})
	}
	if h.MergeOffline != 0 {
		fields = append(fields, preview.Field{Name: "merge-offline", Value: fmt.Sprint(h.MergeOffline)})
	}
	return fields
}
