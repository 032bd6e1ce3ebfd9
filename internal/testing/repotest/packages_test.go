package repotest

import (
	"go/ast"
	"go/parser"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// daemonCode matches the packages that only agents, overlords and installers need.
	daemonCode = regexp.MustCompile(`^dominion/internal/(deploy|modules|func|provision|minion|store|overlord` +
		`|front|cli|testing|sys/(process|bus)|wire/session)(/|$)`)
	// clientLibrary matches the libraries that the client may bring into a user's program.
	clientLibrary = regexp.MustCompile(`^(cel\.dev/cel-go|connectrpc\.com/connect|github\.com/netresearch/go-cron` +
		`|github\.com/klauspost/compress|github\.com/go-sprout/sprout` +
		`|go\.yaml\.in/yaml|golang\.org/x/(crypto|mod|sync|sys|text)|google\.golang\.org/protobuf|mvdan\.cc/sh)(/|$)`)
)

// Users' programs link all that package client imports, on any system.
func TestClientLinksNoCodeOfDaemons(t *testing.T) {
	imports := make(map[string][]string)
	for name, file := range parse(t, top, parser.ImportsOnly) {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		pkg := "dominion/" + path.Dir(name)
		for _, spec := range file.Imports {
			imports[pkg] = append(imports[pkg], strings.Trim(spec.Path.Value, `"`))
		}
	}

	seen := make(map[string]bool)
	var visit func(pkg, chain string)
	visit = func(pkg, chain string) {
		if seen[pkg] {
			return
		}
		seen[pkg] = true

		if daemonCode.MatchString(pkg) || strings.Contains(pkg, ".") && !clientLibrary.MatchString(pkg) {
			t.Errorf("client must not link %s: %s", pkg, chain)
			return
		}
		for _, next := range imports[pkg] {
			visit(next, chain+" -> "+next)
		}
	}
	visit("dominion/client", "client")

	if !seen["cel.dev/cel-go/cel"] {
		t.Error("the search has not found the library of conditions, which client imports indirectly")
	}
}

// wiringCode matches the parts that join logic to the command line, the API or a session. Scripts and fleets test them,
// and a test program for each would cost seconds in every run.
var wiringCode = regexp.MustCompile(`^internal/(cli|overlord|minion)/`)

// Tests elsewhere do not tell a reader what a package promises, and go test of that package does not run them.
func TestEveryLibraryHasTests(t *testing.T) {
	hasFunctions, hasTests := make(map[string]bool), make(map[string]bool)
	for name, file := range parse(t, top, parser.ParseComments) {
		isLibrary := !testOnly.MatchString(name) && !wiringCode.MatchString(name) && !ast.IsGenerated(file)
		for _, declaration := range file.Decls {
			function, ok := declaration.(*ast.FuncDecl)
			switch {
			case !ok:
			case strings.HasSuffix(name, "_test.go") && isTest(function.Name.Name):
				hasTests[path.Dir(name)] = true
			case isLibrary && function.Name.Name != "main": // No test can call main.
				hasFunctions[path.Dir(name)] = true
			}
		}
	}

	for _, folder := range slices.Sorted(maps.Keys(hasFunctions)) {
		if !hasTests[folder] {
			t.Errorf("%s has functions, but no test beside them", folder)
		}
	}
}

func isTest(function string) bool {
	return function != "TestMain" && (strings.HasPrefix(function, "Test") || strings.HasPrefix(function, "Fuzz"))
}
