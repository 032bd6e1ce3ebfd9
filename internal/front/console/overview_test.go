package console

import (
	"regexp"
	"testing"

	"dominion/internal/front/ui"
	"dominion/internal/testing/fleettest"
)

func TestOverviewLinksToWhatItCounts(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 3)
	setGroup(t, f.Conn, "g", "m02")
	v := startConsole(t, Options{Conn: f.Conn})
	address := regexp.MustCompile(`href="([^"]*)">Ungrouped`).FindStringSubmatch(v.await("/", "Ungrouped"))[1]
	_, page := v.get(address)
	checkTexts(t, page, []string{`data-pick="m01"`, `data-pick="m03"`}, `data-pick="m02"`, `class="problem"`)

	page = string(v.render("overview", overview{
		Fleet:    block{Away: 1, Unreachable: 2},
		Problems: ui.Table{{"SCHEDULES", "sf fails on 2 machines; see: dominion schedule show sf"}},
	}))
	checkTexts(t, page, []string{
		"<span>Offline or unknown</span><strong>3<", `sf fails on 2 machines · <a href="/schedules/sf">`,
	}, "schedule show")
}
