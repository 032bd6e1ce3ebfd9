//go:build system

package console

import (
	"fmt"
	"html/template"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
)

// checkTables fails if a laptop's window cuts off a table of the present page, or something in one.
func (b *tab) checkTables(name string) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(1280, 900))
	for _, found := range evaluate[[]string](b, `[...document.querySelectorAll("html, .scroll, pre.table, table *")]
		.filter(e => e.clientWidth > 0 && e.scrollWidth > e.clientWidth + 1)
		.map(e => (e.scrollWidth - e.clientWidth) + " pixels of " + e.outerHTML.slice(0, 100))`) {
		b.t.Errorf("%s at 1280 pixels: it clips %s", name, found)
	}
}

func checkTablesWithLongNames(t *testing.T) {
	const name = "mail01.production.frankfurt1.datacentre.example.org"
	f := fleettest.Start(t, newConfigWithoutHooks(t))
	f.Enrol(name, minion.Config{Inventory: new(true), InventorySkip: []string{"keys", "ports", "updates"}})
	f.Await(1)
	setGroup(t, f.Conn, "production_mail_servers_frankfurt", name)
	labels := map[string]string{"owner": "platform_engineering_team", "ticket": strings.Repeat("x", 60)}
	overlordtest.Do(t, f.Conn.Labels.SetLabels,
		&apipb.SetLabelsRequest{Changes: []*apipb.LabelChange{{Machines: name, Set: labels}}})
	overlordtest.Results(t, f.Conn, name, "track.add", map[string]any{"paths": []string{"/etc/passwd"}})
	setMonthlyPing(t, f.Conn, "monthly-check-of-the-mail-servers", name)

	b := startBrowser(t)
	b.enter(startConsole(t, Options{Conn: f.Conn}).NewLink())
	for path, text := range map[string]string{
		"/machines": "platform", "/machines/" + name: "architecture", "/schedules": "monthly", "/audit": "track.add",
		"/changes": "/etc/passwd", "/inventory?section=files": "/etc/passwd",
	} {
		b.open(path)
		b.await("main", text)
		b.checkTables(path)
	}

	// The table has room for these values, so they stay on one line.
	tree := &apipb.TreeMinionsResponse{Summary: &apipb.TreeSummary{}, Minions: []*apipb.TreeMinion{
		{Via: "berlin/potsdam", Minion: &apipb.Minion{Name: "app01", AgentVersion: "0.6.0+237.gff105a87"}},
	}}
	c := startConsole(t, Options{Conn: f.Conn}).Console
	page := c.render("layout", frame{Still: true, Body: template.HTML(showWith(t, c, c.showMachines, "/machines", tree))})
	server := http.NewServeMux()
	server.Handle("/static/console.css", http.FileServerFS(files))
	server.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, page) })
	site := httptest.NewServer(server)
	defer site.Close()
	b.do(chromedp.Navigate(site.URL))
	b.await("#machines", "berlin/potsdam", "0.6.0+237.gff105a87")
	lines := evaluate[[]int](b, `[...document.querySelectorAll("td.via, td.version")].map(cell => {
		const text = new Range()
		text.selectNodeContents(cell)
		return new Set([...text.getClientRects()].filter(r => r.width > 0).map(r => r.top)).size
	})`)
	if !slices.Equal(lines, []int{1, 1}) {
		t.Errorf("the version and the path have %v lines; want one each", lines)
	}
}
