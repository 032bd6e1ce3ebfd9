//go:build system

package systemtest_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

const modulePatterns = "- {operators: alice, methods: '@read-only,network.*,package.*,func.yumcmd_*', targets: '*'}\n"

// No call of these tests names a package or a file that exists, so none can change the host.
func checkPatternsOfModules(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer server.Close()
	s := startWithPolicy(t, program.Today(t), modulePatterns)
	s.minion("m01")
	low := s.subWith(s, "low", program.LastRelease(t), "")
	low.install(program.Today(t))
	low.minion("low-1")
	s.awaitAnswers("low-1,m01")
	alice := s.login("alice")
	probes, installs := "call m01 network.http "+server.URL, "call m01 package.install "+s.dir+"/absent.deb"
	s.write("good.yaml", "- {call: network.http, with: {url: '"+server.URL+"'}}")

	alice.ends(1, probes).tells("add network.http")
	alice.ends(1, "call m01 package.unhold dominion-absent").tells("add package.unhold")
	alice.ends(1, installs).tells("command.run")
	alice.try("call m01 func.yumcmd_install", `args=["`+s.dir+`/absent.deb"]`).exits(3).tells("need an order of that method")

	s.setPolicy(modulePatterns + "- {operators: alice, methods: 'network.http,command.run', targets: '*'}\n")
	if requests.Load() != 0 {
		t.Error("a refused probe has reached the server")
	}

	alice.ends(3, installs).tells("no such file")
	alice.ends(3, strings.Replace(installs, "m01", "low-1", 1)).tells("no such file")
	s.write("bad.yaml", "- {call: network.http, with: {url: '"+server.URL+"', contains: ready}}")
	alice.do("steps good.yaml m01,low-1")
	alice.ends(3, "steps bad.yaml m01").prints("does not contain")
}
