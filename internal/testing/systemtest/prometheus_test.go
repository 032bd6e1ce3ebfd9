//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

const (
	metricsPage   = "../../../docs/operate/metrics.md"
	alertRules    = "../../../contrib/prometheus/dominion-alerts.yml"
	dashboardFile = "../../../contrib/grafana/dominion.json"
)

// findIn returns the first group of an expression in a text.
func findIn(t *testing.T, text, expression string) string {
	t.Helper()
	found := regexp.MustCompile(expression).FindStringSubmatch(text)
	if found == nil {
		t.Fatalf("nothing matches %s in %.300s", expression, text)
	}
	return found[1]
}

// runShell runs a script with the user's environment. $0 is the dominion program.
func (u *user) runShell(script string) *command {
	u.t.Helper()
	shell := *u
	shell.binary = "/bin/sh"
	return shell.run("-ec", script, u.binary)
}

// getPlain returns the status and the body of an answer over HTTP, or 0 and the error.
func getPlain(t *testing.T, address string) (int, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address, http.NoBody)
	noError(t, err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	noError(t, err)
	return response.StatusCode, string(body)
}

// scrapedDemo is the demo, with a Prometheus that scrapes its top overlord and the sub-overlord tokyo.
type scrapedDemo struct {
	*site
	demo       *command
	page       string
	scraper    *user // scraper runs Prometheus.
	top, tokyo string
	prometheus string
}

func startScrapedDemo(t *testing.T) *scrapedDemo {
	d := &scrapedDemo{site: newSite(t, program.Today(t)), page: fileText(t, metricsPage)}
	visitor := d.user("visitor", "BROWSER=true")
	visitor.hang = 10 * time.Minute
	d.demo = visitor.start("demo", "--minions", "3", "--console")
	d.demo.awaitPrints("dominion audit list")

	d.state = findIn(t, d.demo.out.String(), `DOMINION_STATE=(\S+)\s`)
	d.root = d.user("root", "DOMINION_STATE="+d.state)
	d.root.do("schedule set broken web01 --every 10s test.fail")
	d.root.do("backup", d.dir+"/backup.tar.gz")

	policy := findIn(t, d.page, "```yaml\n(- {operators[^`]*)```")
	limit := func(state string) (address string) {
		noError(t, os.WriteFile(state+"/policy.yaml", []byte(policy), 0o600))
		return strings.TrimSpace(fileText(t, state+"/address"))
	}
	d.top, d.tokyo = limit(d.state), limit(d.state+"/../tokyo")
	for _, name := range []string{"/overlord.yaml", "/tokyo.yaml"} {
		pids := processes(t, holding(filepath.Dir(d.state)+name))
		if len(pids) != 1 {
			t.Fatalf("the processes with %s are %v", name, pids)
		}
		d.root.do(fmt.Sprint("reload ", pids[0]))
	}

	d.logIn()
	d.startPrometheus()
	return d
}

func (d *scrapedDemo) logIn() {
	d.write("token", d.root.do("operator add prometheus").out.String())
	d.scraper = d.user("prometheus", "PIN="+strings.TrimSpace(d.root.do("pin").out.String()))
	d.scraper.runShell(strings.NewReplacer("/var/lib/prometheus", "~", "-o prometheus", "").
		Replace(findIn(d.t, d.page, `(install -d .*)`))).exits(0)
	login := findIn(d.t, d.page, `sudo -Hu prometheus dominion (login .*)`)
	d.scraper.runShell(`"$0" ` + strings.Replace(login, "dc1", d.top, 1)).exits(0)
	d.scraper.runShell(`"$0" ` + findIn(d.t, d.page, `\* prometheus dominion (.*)`)).exits(0).tellsNothing()
}

func (d *scrapedDemo) startPrometheus() {
	config := findIn(d.t, d.page, "```yaml\n(rule_files:[^`]*)") + findIn(d.t, d.page, "```yaml\n(  - job_name[^`]*)")
	config = strings.NewReplacer(
		"/var/lib/prometheus", d.scraper.home, "dc1:51235", d.top, "tokyo.example.org:51235", d.tokyo).Replace(config)
	file := d.write("prometheus.yml", "global: {scrape_interval: 2s, evaluation_interval: 1s}\n"+config)
	d.write(filepath.Base(alertRules), fileText(d.t, alertRules))
	d.scraper.runShell("promtool check config " + file).exits(0).prints("11 rules found")

	// The interval is also the timeout. A scrape that misses it on a slow machine only delays the test.
	d.prometheus = freeport.Address(d.t, "tcp")
	d.process("prometheus", "prometheus", "--config.file="+file, "--storage.tsdb.path="+d.dir+"/series",
		"--web.listen-address="+d.prometheus)
}

// awaitData waits until a query returns a series.
func (d *scrapedDemo) awaitData(query string) {
	d.t.Helper()
	d.until("Prometheus has data for "+query, func() bool {
		status, body := getPlain(d.t, d.prometheus+"/api/v1/query?query="+url.QueryEscape(query))
		if status == http.StatusBadRequest || status == http.StatusUnprocessableEntity {
			d.t.Fatalf("Prometheus refuses %s: %s", query, body)
		}
		if !strings.Contains(body, `"value":`) {
			time.Sleep(time.Second / 4)
			return false
		}
		return true
	})
}

// listDashboardQueries returns the queries with their variables filled in, as Grafana does it.
func listDashboardQueries(t *testing.T) (queries []string) {
	type source struct{ UID string }
	var dashboard struct {
		UID        string
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct {
			Title      string
			Datasource source
			Targets    []struct {
				Expr       string
				Datasource source
			}
		}
	}
	noError(t, json.Unmarshal(readFile(t, dashboardFile), &dashboard))
	if dashboard.UID != "" || len(dashboard.Panels) == 0 {
		t.Fatalf("the dashboard has the uid %q, and %d panels", dashboard.UID, len(dashboard.Panels))
	}

	for _, variable := range dashboard.Templating.List {
		if variable.Type == "query" {
			queries = append(queries, findIn(t, variable.Query, `^label_values\((.*), instance\)$`))
		}
	}
	variables := strings.NewReplacer("$instance", ".+", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			if panel.Datasource.UID != "${datasource}" || target.Datasource != panel.Datasource {
				t.Errorf("the panel %q has a fixed data source", panel.Title)
			}
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	return queries
}

func TestFleetDemoIsScrapedAsTheManualSays(t *testing.T) {
	t.Parallel()
	needPrograms(t, "prometheus", "promtool", "curl")
	d := startScrapedDemo(t)
	d.scraper.ends(3, "policy check prometheus web01 test.ping").prints("denied")

	d.awaitData(`sum(up) == 2`)
	check := findIn(t, d.page, `(promtool query .*)`)
	d.scraper.runShell(strings.Replace(check, "localhost:9090", d.prometheus, 1)).exits(0).prints("=> 1 @")
	for _, query := range listDashboardQueries(t) {
		d.awaitData(query)
	}
	for _, query := range []string{
		`dominion_machine_offline{machine="tokyo-app04", reason="unplanned"}`,
		`dominion_machine_security_state{machine="web01", state="unknown"}`,
		`time() - dominion_backup_last_success_timestamp_seconds < 3600`,
		`dominion_schedule_last_run_machines{schedule="broken", result="failed"} == 1`,
		`ALERTS{alertname="DominionMachinesOffline", instance="` + d.tokyo + `"}`,
		`ALERTS{alertname="DominionBackupMissing", instance="` + d.tokyo + `"}`,
		`ALERTS{alertname="DominionScheduleProblem", schedule="broken", problem="failed"}`,
		`ALERTS{alertname="DominionWarning", subject="schedules"}`,
		`ALERTS{alertname="DominionSecurityUpdatesUnknown"}`,
	} {
		d.awaitData(query)
	}

	const summary = `Machines with the problem \"failed\" in broken: 1.`
	if _, alerts := getPlain(t, d.prometheus+"/api/v1/alerts"); !strings.Contains(alerts, summary) {
		t.Errorf("no alert has the summary %s: %s", summary, alerts)
	}

	d.scraper.runShell(`cd ~/.config/dominion/prometheus
		curl -fsS --cacert root.crt --cert cert.pem --key key.pem "https://` + d.top + `/metrics?machines=1" >~/scrape
		grep dominion_ ~/scrape | promtool check metrics`).exits(0).tellsNothing()

	d.demo.signal(syscall.SIGINT)
	d.demo.exits(0)
}

func TestFleetMetricsTellThatTheStoreIsDown(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	s, address := newSite(t, program.Today(t)), freeport.Address(t, "tcp")
	s.config = s.write("overlord.yaml", "metrics_listen: "+address+"\n")
	s.up("--store", server.Database())
	await := func(reachable int, hasEvents bool) {
		t.Helper()
		s.until(fmt.Sprint("dominion_store_reachable is ", reachable), func() bool {
			time.Sleep(time.Second / 10)
			_, body := getPlain(t, address+"/metrics")
			return strings.Contains(body, fmt.Sprintf("\ndominion_store_reachable %d\n", reachable)) &&
				strings.Contains(body, "dominion_minions_offline{") &&
				strings.Contains(body, "dominion_events_open") == hasEvents
		})
	}
	await(1, true)
	if status, body := getPlain(t, address+"/metrics?machines=true"); status != http.StatusForbidden {
		t.Errorf("without a login, the series of each machine get the answer %d: %.200s", status, body)
	}

	server.Stop("fast")
	await(0, false)
	began := time.Now()
	await(0, false)
	wait.Promise(t, "a scrape without the store", time.Since(began), 2*time.Second)

	server.Start()
	await(1, true)
}

// The overlord needs 20 s to call a database that hangs unreachable. Prometheus must get its answers meanwhile too.
func TestFleetMetricsAnswerWhileTheStoreHangs(t *testing.T) {
	t.Parallel()
	night.Only(t)
	server := pgtest.New(t)
	s, address := newSite(t, program.Today(t)), freeport.Address(t, "tcp")
	s.config = s.write("overlord.yaml", "metrics_listen: "+address+"\n")
	s.up("--store", server.Database())

	const listPIDs = `SELECT pid::text FROM pg_stat_activity WHERE pid <> pg_backend_pid()
		UNION SELECT split_part(pg_read_file('postmaster.pid'), E'\n', 1)`
	for word := range strings.FieldsSeq(server.SQL("postgres", listPIDs)) {
		pid, err := strconv.Atoi(word)
		noError(t, err)
		_ = syscall.Kill(pid, syscall.SIGSTOP) // A session may have ended.
		t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) })
		wait.Stopped(t, pid)
	}

	s.until("the metrics say that the store is unreachable", func() bool {
		began := time.Now()
		status, body := getPlain(t, address+"/metrics")
		wait.Promise(t, "a scrape", time.Since(began), 7*time.Second)
		if status != http.StatusOK || !strings.Contains(body, "dominion_minions_offline{") {
			t.Fatalf("the scrape gets %d: %.300s", status, body)
		}
		return strings.Contains(body, "\ndominion_store_reachable 0\n")
	})
}
