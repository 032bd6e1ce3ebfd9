package ansible_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/deploy/install/ansible"
)

var samples = []string{"testdata/site/hosts.ini", "testdata/plain/hosts.yml", "testdata/plain/numbers.yml"}

func TestMistakesNameTheirLine(t *testing.T) {
	bomb := "a0: &a0 {hosts: x}\n"
	for i := 1; i < 30; i++ {
		bomb += fmt.Sprintf("a%d: &a%[1]d {children: {b%[1]d: *a%d, c%[1]d: *a%[2]d}}\n", i, i-1)
	}
	for text, want := range map[string]string{
		"[web]\nweb[01-20]":                   `hosts:2: "web[01-20]" is not a valid host; use a form such as web1, web1:2222 or web[01:20]`,
		"web[01:100]":                         "same width",
		"web[9:1]":                            "upwards",
		"web[1:9:0]":                          "upwards",
		"web[1:c]":                            "two numbers or two letters",
		"web[0:999]n[0:999]":                  "too large",
		"web1 web2":                           "hosts:1: word 2 is not KEY=VALUE",
		"web1 ansible_become_pass=two secret": "word 3 is not KEY=VALUE",
		"web1 ansible_become_pass='secret":    "missing closing quote",
		"ansible_become_pass=secret":          `"ansible_become_pass=" is not a valid host`,
		"web\u20131":                          "a typographic dash",
		"[web servers]":                       "without spaces",
		"[web:var]":                           "unknown section type",
		"[web]\n[wbe:vars]":                   "hosts:2: missing section [wbe]",
		"[eu:children]\nweb":                  "hosts:2: missing section [web]",
		"[web]\n[web:vars]\nsecret":           "hosts:3: expected one KEY=VALUE per line in [web:vars]",
		"[a:children]\nb\n[b:children]\na":    "contains itself",
		"[a:children]\nall":                   "contains itself",
		"#!/bin/sh":                           "ansible-inventory -i",
		"$ANSIBLE_VAULT;1.1":                  "ansible-inventory -i",
		"plugin: aws_ec2":                     "ansible-inventory -i",
		`{"_meta": {}}`:                       "ansible-inventory -i",
		"web:\n  hosts:\n    - web1":          "hosts:3: expected a mapping, not a list",
		"web:\n  hosts:\n    web1\n    web2":  "hosts:3: expected a mapping, not a string",
		"web:\n\thosts:":                      "hosts:2: character 1 is a tab",
		"web:\n  hosts:\u00a0a\n    b:":       "hosts:2: character 9 is a no-break space",
		"web:\n  hosts: a\n    b:":            "hosts:3: a line is indented too far",
		"web:\n```":                           "hosts:2: remove the lines with ```",
		"web:\n---\ndb:":                      "second YAML document",
		"web: &w\n  children:\n    inner: *w": "too large",
		"web:\n  vars: &v\n    <<: *v":        "too large",
		bomb:                                  "too large",
	} {
		_, err := ansible.Parse("hosts", []byte(text), "", ansible.Project{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%.60q) = %v; want %q, and no secret", text, err, want)
		}
	}
}

func TestConnection(t *testing.T) {
	for line, want := range map[string]string{
		"a":                                   "{a   []  }",
		"a:2 ansible_host=b ansible_user=u":   "{b u 2 []  }",
		"a ansible_host=b ansible_ssh_host=c": "{c   []  }",
		"a ansible_private_key_file=k ansible_ssh_common_args='-J g' ansible_become_pass=p": "{a   [-i k -J g] p }",
		"a ansible_become_pass='{{ vault }}' ansible_connection=ansible.builtin.ssh":        "{a   []  }",
		"a ansible_user='{{ who }}'":      "its ansible_user is a template or is encrypted; set it to a plain value",
		"a ansible_user=\u201cu\u201d":    "its ansible_user has a curly quote (U+201C)",
		"a ansible_connection=winrm":      `its ansible_connection is "winrm", but only ssh is supported`,
		`a ansible_ssh_extra_args="-o '"`: "its ansible_ssh_extra_args: missing closing quote",
	} {
		inv, err := ansible.Parse("hosts", []byte(line), "", ansible.Project{})
		if err != nil {
			t.Fatal(err)
		}
		c, err := inv.Hosts[0].Connection()
		got := fmt.Sprint(c)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("the connection of %s = %s; want %s", line, got, want)
		}
	}
}

func TestFilesBesideTheInventory(t *testing.T) {
	dir := t.TempDir()
	all := filepath.Join(dir, "group_vars", "all.yml")
	os.Mkdir(filepath.Dir(all), 0o700)
	os.WriteFile(all, []byte("$ANSIBLE_VAULT;1.1;AES256\n3132"), 0o600)
	if inv, err := ansible.Parse("hosts", []byte("a"), dir, ansible.Project{}); err != nil || len(inv.Warnings) != 1 {
		t.Errorf("with an encrypted file: %v, %v; want one warning", inv, err)
	}
	os.WriteFile(all, []byte("\ufeff# users\r\n- admin\r\n"), 0o600)
	_, err := ansible.Parse("hosts", []byte("a"), dir, ansible.Project{})
	if err == nil || !strings.HasPrefix(err.Error(), all+":2: ") {
		t.Errorf("with a list in %s: %v; want its line 2", all, err)
	}
}

func FuzzParse(f *testing.F) {
	for _, path := range samples {
		text, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	f.Add([]byte("a ip=1 b={{ip}}{{b}} ansible_host={{ip}}.{{inventory_hostname}} ansible_user={{b}}"))
	f.Add([]byte(`{"all": {"hosts": {"a": {"b": "\/\ud83d\ude00"}}}}`))
	f.Add([]byte(`all: {hosts: {a: {b: "\/", c: \/}}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		inv, err := ansible.Parse("hosts", text, "", ansible.Project{})
		if err != nil {
			return
		}
		for _, h := range inv.Hosts {
			_, _ = h.Connection()
			if h.Name == "" || slices.ContainsFunc(h.Groups, func(g string) bool { return !slices.Contains(inv.Groups, g) }) {
				t.Fatalf("%q gives the host %+v and the groups %q", text, h, inv.Groups)
			}
		}
	})
}
