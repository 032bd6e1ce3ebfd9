package routes

import (
	"context"

	"dominion/internal/wire/session"
)

// FetchFacts returns the facts of those of some sorted machines that are below a sub-overlord which answers.
func (rt *Router) FetchFacts(ctx context.Context, names []string) (map[string][]byte, error) {
	ask := session.MapArgs{Details: true, Facts: true}
	s, err := rt.surveyTree(ctx, surveyOptions{ask: ask, wait: listWait, total: listTotal})
	if err == nil {
		err = s.fetchDetails(ctx, names)
	}
	if err != nil {
		return nil, err
	}

	facts := make(map[string][]byte)
	for _, name := range names {
		if places := s.places[name]; len(places) == 1 && places[0].said != nil {
			facts[name] = minionOf(places[0].said).Facts
		}
	}
	return facts, nil
}
