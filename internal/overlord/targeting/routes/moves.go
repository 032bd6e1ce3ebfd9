package routes

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
)

// movesTime limits the wait for the top's answer, which takes a survey.
const movesTime = summaryTotal + 2*time.Second

// FindMoves returns those of this overlord's machines that the top also sees at another overlord, with the same key.
// keys has their fingerprints by name. After an error nothing is known.
func (rt *Router) FindMoves(ctx context.Context, keys map[string]string) (map[string]session.Move, error) {
	moves := make(map[string]session.Move)
	for names := range slices.Chunk(slices.Sorted(maps.Keys(keys)), session.MaxMoves) {
		ask := session.MovesArgs{Keys: make(map[string]string)}
		for _, name := range names {
			ask.Keys[name] = keys[name]
		}
		found, err := rt.askForMoves(ctx, ask)
		if err != nil {
			return nil, err
		}

		for _, name := range names {
			move, hasMoved := found.Moves[name]
			if !hasMoved {
				continue
			}
			if _, err := call.ParseName(move.Overlord); err != nil {
				return nil, call.Errorf(call.Invalid, "the parent's response to %s is invalid: %v", session.MethodMoves, err)
			}
			moves[name] = move
		}
	}
	return moves, nil
}

// answerMoves answers session.moves.
func (rt *Router) answerMoves(ctx context.Context, s *session.Session, in session.MovesArgs) (session.MovesResult, error) {
	in.Path = strings.TrimSuffix(s.Peer().Name+"/"+in.Path, "/")
	if !nameset.Contains(rt.Directory.Now().ListSites(), in.Path) {
		return session.MovesResult{}, call.Errorf(call.Denied, "%.80q is not a sub-overlord", in.Path)
	}
	if len(in.Keys) > session.MaxMoves {
		return session.MovesResult{}, call.Errorf(call.Invalid, "the request names more than %d machines",
			session.MaxMoves)
	}
	return rt.askForMoves(ctx, in)
}

// askForMoves lets the top answer.
func (rt *Router) askForMoves(ctx context.Context, in session.MovesArgs) (out session.MovesResult, _ error) {
	ctx, stop := context.WithTimeout(ctx, movesTime)
	defer stop()
	if rt.Parent != nil {
		err := rt.Parent.Agent.Ask(ctx, session.MethodMoves, in, &out)
		return out, err
	}
	if len(rt.Fleet.Subs()) == 0 {
		return out, nil
	}

	// The news of an enrolment may still be on its way.
	if _, err := rt.surveyTree(ctx, surveyOptions{wait: summaryWait, total: summaryTotal}); err != nil {
		return out, err
	}
	return session.MovesResult{Moves: listMoves(rt.Directory.Last(), rt.Config.Name, in)}, nil
}

// listMoves looks for the machines of one overlord at the others. self is the overlord of the directory.
func listMoves(d *directory.Directory, self string, in session.MovesArgs) map[string]session.Move {
	moves := make(map[string]session.Move)
	for name, key := range in.Keys {
		for _, m := range slices.Concat(d.Find(name), d.ListRefusedPlaces(name)) {
			isSameMachine := m.Key != "" && m.Key == key
			if !isSameMachine || m.Via == in.Path || moves[name].IsBelow {
				continue
			}
			isBelow := in.Path == "" || strings.HasPrefix(m.Via, in.Path+"/")
			moves[name] = session.Move{Overlord: path.Base(path.Join(self, m.Via)), IsBelow: isBelow}
		}
	}
	return moves
}

// Connected has the machines that a survey has reached, by the path of their overlord.
type Connected map[string][]string

// FindConnected surveys the tree. After a failure, nothing counts as connected.
func (rt *Router) FindConnected(ctx context.Context) Connected {
	s, err := rt.surveyTree(ctx, surveyOptions{wait: summaryWait, total: summaryTotal})
	if err != nil {
		return nil
	}

	connected := make(Connected)
	for at, n := range s.tree.All() {
		if n.Life == delegation.Alive && n.Problem == "" {
			via := path.Dir(path.Join(at...))
			connected[via] = append(connected[via], n.Name)
		}
	}
	return connected
}

// Split returns a sub-overlord with the machines at all levels below it, and the machines outside its branch.
func (c Connected) Split(site string) (inBranch, elsewhere nameset.Set) {
	var inside, outside []string
	for via, names := range c {
		isBelow := slices.Contains(strings.Split(via, "/"), site)
		for _, name := range names {
			if isBelow || name == site {
				inside = append(inside, name)
			} else {
				outside = append(outside, name)
			}
		}
	}
	return nameset.Of(inside...), nameset.Of(outside...)
}
