package agent

import (
	"context"
	"fmt"
	"go/build"
	"strings"
	"testing"

	. "dominion/internal/minion/miniontest"
	"dominion/internal/wire/session"
)

func TestMethodGoesToEachOfPartAndHostThatDeclaresIt(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name                      string
		isEmbedded, isMachineOnly bool
		partErr                   error
		heard, answer             string
	}{
		{name: "a machine", isMachineOnly: true, heard: "part ", answer: `"part"`},
		{name: "a sub-overlord", isEmbedded: true, heard: "part host ", answer: `"host"`},
		{name: "a part for machines", isEmbedded: true, isMachineOnly: true, heard: "host ", answer: `"host"`},
		{name: "a part that fails", isEmbedded: true, partErr: ErrFault, heard: "part host "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f, heard := NewFleet(t), new(Logbook)
			listRoutes := func(who string, err error) []session.Route {
				answer := func(context.Context, *session.Session, []byte) (string, error) {
					fmt.Fprint(heard, who, " ")
					return who, err
				}
				return []session.Route{session.Handle(session.MethodRules, answer)}
			}
			a := newAgent(t, f, func(o *Options) {
				open := func(*Agent) (Hooks, error) { return Hooks{Routes: listRoutes("part", tt.partErr)}, nil }
				o.Parts = []Part{{IsMachineOnly: tt.isMachineOnly, Open: open}}
				if tt.isEmbedded {
					o.Host = &steered{routes: listRoutes("host", nil)}
				}
			})

			p := Piped(t, a, NewOverlord(t, f))
			answer, err := p.Own(session.MethodRules, nil)
			if heard.String() != tt.heard || string(answer) != tt.answer || (err == nil) != (tt.partErr == nil) {
				t.Errorf("%q heard it, and the answer is %s, %v", heard, answer, err)
			}
		})
	}
}

func TestCoreImportsNoPart(t *testing.T) {
	t.Parallel()
	for _, path := range Must[*build.Package](t)(build.ImportDir(".", 0)).Imports {
		if strings.HasPrefix(path, "dominion/internal/minion") {
			t.Errorf("the core imports %s", path)
		}
	}
}
