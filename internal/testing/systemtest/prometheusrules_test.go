//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/program"
)

// ruleStep is the time between two samples, and between two evaluations of the rules.
const ruleStep = 5 * time.Minute

// listHealthySeries returns the series of an overlord that must raise no alert, in promtool's notation without the
// number of samples. Each takes further labels at its opening brace.
func listHealthySeries() map[string]string {
	return map[string]string{
		`up{}`:                       "1+0",
		`dominion_store_reachable{}`: "1+0",
		`dominion_problems{subject="store", level="failure"}`: "0+0",
		`dominion_minions_offline{reason="unplanned"}`:        "0+0",
		`dominion_minions_offline{reason="maintenance"}`:      "3+0",
		`dominion_minions_offline{reason="ephemeral"}`:        "40+0",
		`dominion_minions_refusing{}`:                         "0+0",
		`dominion_backup_last_success_timestamp_seconds{}`:    "-86400+300", // It is always a day old.
		`dominion_schedules_problems{problem="failed"}`:       "0+0",
		`dominion_minions_security_state{state="current"}`:    "9+0",
		`dominion_minions_security_state{state="pending"}`:    "0+0",
		`dominion_minions_security_state{state="old_lists"}`:  "0+0",
		`dominion_minions_security_state{state="unknown"}`:    "0+0",
	}
}

// ruleCase changes the healthy series. No alert may fire before a time, and then exactly one.
type ruleCase struct {
	alert   string // alert is empty if none may fire.
	after   time.Duration
	changes map[string]string // An empty value removes the series.
}

func listRuleCases() []ruleCase {
	const (
		day    = 24 * time.Hour
		backup = `dominion_backup_last_success_timestamp_seconds{}`
		failed = `dominion_schedules_problems{problem="failed"}`
	)
	set := func(series, values string) map[string]string { return map[string]string{series: values} }
	down := listHealthySeries()
	for series := range down {
		down[series] = ""
	}
	down[`up{}`] = "0+0"

	return []ruleCase{
		{"", 2 * day, nil},
		{"DominionDown", 5 * time.Minute, down},
		{"DominionStoreUnreachable", 5 * time.Minute, set(`dominion_store_reachable{}`, "0+0")},
		{"DominionFailure", 5 * time.Minute, set(`dominion_problems{subject="store", level="failure"}`, "1+0")},
		{"DominionWarning", 15 * time.Minute, set(`dominion_problems{subject="map", level="warning"}`, "1+0")},
		{"DominionMachinesOffline", 15 * time.Minute, set(`dominion_minions_offline{reason="unplanned"}`, "1+0")},
		{"DominionMachinesRefuseOrders", 15 * time.Minute, set(`dominion_minions_refusing{}`, "1+0")},
		{"DominionBackupOld", 6*time.Hour + 15*time.Minute, set(backup, "-86401+0")},
		{"DominionBackupMissing", time.Hour, set(backup, "")},
		{"DominionScheduleProblem", 15 * time.Minute, set(failed, "1+0")},
		{"DominionScheduleProblem", 15 * time.Minute, map[string]string{
			failed: "1+0", `dominion_schedule_problems{schedule="up", problem="failed"}`: "1+0",
		}},
		{"DominionSecurityUpdatesPending", 2 * day, set(`dominion_minions_security_state{state="pending"}`, "1+0")},
		{"DominionSecurityUpdatesUnknown", day, set(`dominion_minions_security_state{state="old_lists"}`, "1+0")},
		{"DominionSecurityUpdatesUnknown", day, set(`dominion_minions_security_state{state="unknown"}`, "1+0")},
	}
}

// describe returns the case as a test of promtool.
func (c ruleCase) describe() map[string]any {
	all := listHealthySeries()
	maps.Copy(all, c.changes)
	var input []map[string]string
	for series, values := range all {
		if values != "" {
			input = append(input, map[string]string{
				"series": strings.Replace(series, "{", `{job="dominion", instance="dc1:51235", `, 1),
				"values": fmt.Sprintf("%sx%d", values, c.after/ruleStep),
			})
		}
	}

	expect := func(at time.Duration, alert string) map[string]any {
		samples := []any{}
		if alert != "" {
			samples = append(samples, map[string]any{"labels": fmt.Sprintf("{alertname=%q}", alert), "value": 1})
		}
		return map[string]any{
			"expr": `count by (alertname) (ALERTS{alertstate="firing"})`, "eval_time": at.String(),
			"exp_samples": samples,
		}
	}
	return map[string]any{
		"name": c.alert, "interval": ruleStep.String(), "input_series": input,
		"promql_expr_test": []any{expect(c.after-ruleStep, ""), expect(c.after, c.alert)},
	}
}

func TestFleetEachAlertRuleFiresOnlyForItsProblem(t *testing.T) {
	t.Parallel()
	needPrograms(t, "promtool")
	rules, cases := fileText(t, alertRules), listRuleCases()
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		if !slices.ContainsFunc(cases, func(c ruleCase) bool { return c.alert == alert[1] }) {
			t.Errorf("no case fires %s", alert[1])
		}
		if !strings.Contains(fileText(t, "../../../docs/reference/metrics.md"), "`"+alert[1]+"`") {
			t.Errorf("the manual lacks %s", alert[1])
		}
	}

	var tests []any
	for _, c := range cases {
		tests = append(tests, c.describe())
	}
	s := newSite(t, program.Today(t))
	file, err := json.Marshal(map[string]any{
		"rule_files": []string{s.write("rules.yml", rules)}, "evaluation_interval": ruleStep.String(), "tests": tests,
	})
	noError(t, err)
	s.root.runShell("promtool test rules " + s.write("tests.json", string(file))).exits(0).prints("SUCCESS")
}
