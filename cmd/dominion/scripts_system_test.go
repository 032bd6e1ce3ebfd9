//go:build system

package main

import "testing"

// These scripts need root, PostgreSQL or another program.
func TestSystemScripts(t *testing.T) { runScripts(t, "testdata/system") }
