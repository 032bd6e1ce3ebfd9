package notify

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/event"
)

// FromAPI converts the settings of a request. It does not check them.
func FromAPI(s *apipb.DestinationSettings) Hook {
	h := Hook{
		Service: s.GetKind(), To: s.GetTo(), From: s.GetFrom(), SMTP: s.GetSmtp(), User: s.GetUser(),
		Password: s.GetPassword(), TLS: s.GetTls(), EHLO: s.GetEhlo(), URL: s.GetUrl(), Key: s.GetKey(),
		Headers: s.GetHeaders(), Proxy: s.GetProxy(), CA: s.GetCa(), Groups: s.GetGroups(),
		Timeout: time.Duration(min(max(s.GetTimeoutMs(), -1), math.MaxInt32)) * time.Millisecond,
		Level:   event.Level(min(s.GetLevel(), math.MaxUint8)),

		MergeOffline: s.GetMergeOffline(),
	}
	if h.Service == Mail || h.Service == Webhook {
		h.Service = ""
	}
	return h
}

// ToAPI converts the settings for a request, with their secrets.
func (h Hook) ToAPI() *apipb.DestinationSettings {
	return &apipb.DestinationSettings{
		Kind: h.Kind(), To: h.To, From: h.From, Smtp: h.SMTP, User: h.User, Password: h.Password, Tls: h.TLS,
		Ehlo: h.EHLO, Url: h.URL, Key: h.Key, Headers: h.Headers, Proxy: h.Proxy, Ca: h.CA,
		TimeoutMs: h.Timeout.Milliseconds(), Level: uint32(h.Level), Groups: h.Groups, MergeOffline: h.MergeOffline,
	}
}

// Describe returns the destination without its secrets. file is empty for one that the overlord stores.
func (h Hook) Describe(name, file string) *apipb.Destination {
	return &apipb.Destination{
		Name: name, File: file, Does: h.String(), Level: uint32(h.Level), Groups: h.Groups,
		MergeOffline: h.MergeOffline,
	}
}

// DescribeFilter says which events a destination gets.
func DescribeFilter(level event.Level, groups []string) string {
	text := "all"
	switch {
	case level == event.Critical:
		text = level.String()
	case level > event.OK:
		text = level.String() + " and worse"
	}
	if len(groups) > 0 {
		text += " of @" + strings.Join(groups, ", @")
	}
	return text
}

// DescribeMerging returns what a description adds for Hook.MergeOffline, which is nothing for zero.
func DescribeMerging(most uint32) string {
	if most == 0 {
		return ""
	}
	return fmt.Sprintf(", one incident for more than %d offline", most)
}

func (h Hook) encode() []byte {
	b, _ := json.Marshal(h) //nolint:gosec // Only root and the overlord read it. Check refuses the levels that fail.
	return b
}

// Change returns the destination with the named fields taken from with. Whoever may change a destination must not
// learn its secrets by sending them elsewhere. So if the address or the way to it changes, the secrets that are not
// given again are dropped, and named in the result.
func (h Hook) Change(with Hook, fields []string) (out Hook, dropped []string, err error) {
	out = h
	for _, name := range fields {
		if !out.copyField(with, name) {
			return h, nil, fmt.Errorf("%.40q is not a setting that can be changed", name)
		}
	}
	address := func(h Hook) [6]string { return [6]string{h.URL, h.SMTP, h.User, h.TLS, h.CA, h.Proxy} }
	if address(out) == address(h) {
		return out, nil, out.Check()
	}
	secrets := []struct {
		name string
		has  bool
	}{
		{"password", h.Password != ""},
		{"url", h.URL != ""},
		{"key", h.Key != ""},
		{"headers", len(h.Headers) > 0},
	}
	for _, s := range secrets {
		if s.has && !slices.Contains(fields, s.name) {
			out.copyField(Hook{}, s.name)
			dropped = append(dropped, s.name)
		}
	}
	if err = out.Check(); err != nil && len(dropped) > 0 {
		err = fmt.Errorf("the stored secrets are not sent to a changed address, proxy or CA; specify them again: %s",
			strings.Join(dropped, ", "))
	}
	return out, dropped, err
}

func (h *Hook) copyField(from Hook, name string) (known bool) {
	switch name {
	case "to":
		h.To = from.To
	case "from":
		h.From = from.From
	case "smtp":
		h.SMTP = from.SMTP
	case "user":
		h.User = from.User
	case "password":
		h.Password = from.Password
	case "tls":
		h.TLS = from.TLS
	case "ehlo":
		h.EHLO = from.EHLO
	case "url":
		h.URL = from.URL
	case "key":
		h.Key = from.Key
	case "headers":
		h.Headers = from.Headers
	case "proxy":
		h.Proxy = from.Proxy
	case "ca":
		h.CA = from.CA
	case "timeout":
		h.Timeout = from.Timeout
	case "level":
		h.Level = from.Level
	case "groups":
		h.Groups = from.Groups
	case "merge_offline":
		h.MergeOffline = from.MergeOffline
	default:
		return false
	}
	return true
}
