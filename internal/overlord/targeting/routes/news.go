package routes

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/text/nameset"
)

// retrySurvey is the pause before sub-overlords are asked again that have not answered.
const retrySurvey = time.Minute

// surveys keep the directory up to date. News have their own task, so that they wait for no silent site.
type surveys struct {
	ofTree, ofNews *core.Task

	mu      sync.Mutex
	news    siteNews
	retryAt time.Time // retryAt is zero if the last survey of the tree was complete.
}

// siteNews names the overlords whose machines have changed.
type siteNews struct {
	sites    []string // sites has paths.
	branches []string // branches has direct sub-overlords, which stand for all overlords below them too.
}

// covers reports whether a survey must ask the overlord at a path: it has news, or leads to one that has.
func (n *siteNews) covers(via string) bool {
	branch, _, _ := strings.Cut(via, "/")
	leadsTo := func(site string) bool { return strings.HasPrefix(site+"/", via+"/") }
	return slices.Contains(n.branches, branch) || slices.ContainsFunc(n.sites, leadsTo)
}

var errNoNews = call.Errorf(call.NoAnswer, "it was not asked")

func (rt *Router) prepareSurveys() {
	s := &rt.surveys
	s.ofNews = core.OnDemand("ask the sub-overlords that have news", core.NeverFails(rt.surveyNews))
	s.ofTree = core.OnDemand("ask all sub-overlords for their machines", core.NeverFails(rt.surveyAll)).
		AlsoAt(func() time.Time {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.retryAt
		})
}

// FetchNews asks some overlords of a branch for their machines, and waits for that. changed has their paths from the
// sub-overlord, as it says. If it is empty, the whole branch is asked.
func (rt *Router) FetchNews(ctx context.Context, sub string, changed []string) error {
	known := nameset.Of(rt.Directory.Now().ListSites()...)
	isUnknown := func(below string) bool { return !known.Has(path.Join(sub, below)) }
	isWholeBranch := len(changed) == 0 || slices.ContainsFunc(changed, isUnknown)

	s := &rt.surveys
	s.mu.Lock()
	if isWholeBranch {
		s.news.branches = append(s.news.branches, sub)
	} else {
		for _, below := range changed {
			s.news.sites = append(s.news.sites, path.Join(sub, below))
		}
		s.news.sites = nameset.Sort(s.news.sites)
	}
	s.mu.Unlock()
	return s.ofNews.RunNow(ctx)
}

func (rt *Router) surveyNews(ctx context.Context) {
	rt.surveys.mu.Lock()
	news := rt.surveys.news
	rt.surveys.news = siteNews{}
	rt.surveys.mu.Unlock()
	if len(news.sites)+len(news.branches) == 0 {
		return
	}

	s, err := rt.surveyTree(ctx, surveyOptions{wait: listWait, total: listTotal, only: &news})
	hasMissed := func(sub *station) bool { return sub.report == nil && news.covers(sub.via) }
	if err != nil || slices.ContainsFunc(s.subs, hasMissed) || len(s.shared) > 0 { // A shared name needs all its keys.
		rt.surveys.ofTree.Wake()
	}
}

func (rt *Router) surveyAll(ctx context.Context) {
	s, err := rt.surveyTree(ctx, surveyOptions{wait: listWait, total: listTotal})
	isIncomplete := err != nil || slices.ContainsFunc(s.subs, func(sub *station) bool { return sub.report == nil })

	rt.surveys.mu.Lock()
	defer rt.surveys.mu.Unlock()
	rt.surveys.retryAt = time.Time{}
	if isIncomplete {
		rt.surveys.retryAt = time.Now().Add(retrySurvey)
	}
}
