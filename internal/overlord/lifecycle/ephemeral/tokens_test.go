package ephemeral

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/storage"
)

func TestPoolIsWarnedBeforeItsTokenStopsWorking(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	token := func(age time.Duration, change func(*poolToken)) poolToken {
		created := now.Add(-age)
		p := poolToken{EphemeralToken: storage.EphemeralToken{
			Name: "*", Uses: 1000, Created: created, Expires: created.Add(90 * day),
		}}
		if change != nil {
			change(&p)
		}
		return p
	}
	for name, tt := range map[string]struct {
		tokens []poolToken
		isIdle bool
		want   string
	}{
		"sound":                    {tokens: []poolToken{token(80*day, nil)}},
		"expires soon":             {tokens: []poolToken{token(82*day, nil)}, isIdle: true, want: "expires at"},
		"has expired":              {tokens: []poolToken{token(91*day, nil)}, want: "expired at"},
		"has no machines":          {tokens: []poolToken{token(91*day, nil)}, isIdle: true},
		"has a successor":          {tokens: []poolToken{token(91*day, nil), token(day, nil)}},
		"runs out":                 {tokens: []poolToken{token(day, func(p *poolToken) { p.used = 900 })}, want: "100 of its 1000"},
		"is used up":               {tokens: []poolToken{token(day, func(p *poolToken) { p.used = 1000 })}, want: "used up"},
		"went with its maker":      {tokens: []poolToken{token(day, func(p *poolToken) { p.isGone = true })}, want: "operator"},
		"its maker lost the right": {tokens: []poolToken{token(day, func(p *poolToken) { p.lost = "bob may not" })}, want: "bob may not"},
		"lost in a restore":        {tokens: []poolToken{token(day, func(p *poolToken) { p.isGone, p.Name = true, "" })}, want: "lost"},
		"revoked on purpose":       {tokens: []poolToken{token(day, func(p *poolToken) { p.isGone, p.IsDismissed = true, true })}},
		"for one machine":          {tokens: []poolToken{token(day, func(p *poolToken) { p.Uses, p.used = 1, 1 })}},
	} {
		got := describePool(tt.tokens, !tt.isIdle, now)
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: the warning is %q; want %q", name, got, tt.want)
		}
	}
}
