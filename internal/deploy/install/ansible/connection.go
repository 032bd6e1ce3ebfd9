package ansible

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/input"
)

// Connection says how Ansible would reach a host. Empty fields are left to ssh.
type Connection struct {
	Address      string
	User         string
	Port         string
	Args         []string // further arguments of ssh
	SudoPassword string
	OtherBecome  string // OtherBecome names the host's way to become root, unless that is sudo.
}

const becomeMethod = "ansible_become_method"

// pluginName returns "ssh" for "ansible.builtin.ssh".
func pluginName(full string) string { return full[strings.LastIndexByte(full, '.')+1:] }

// unresolved reports whether only Ansible can tell a value: it is a template, or it is encrypted.
func unresolved(value string) bool {
	return strings.Contains(value, "{{") || strings.Contains(value, "{%") || strings.HasPrefix(value, vaultHeader)
}

// WithUser returns the host with a user in place of one that only Ansible can tell.
func (h Host) WithUser(user string) Host {
	h.Vars = maps.Clone(h.Vars)
	for _, key := range []string{"ansible_ssh_user", "ansible_user"} {
		if user != "" && unresolved(h.Vars[key]) {
			h.Vars[key] = user
		}
	}
	return h
}

// Connection reads the host's variables. It fails if the host is not reached by ssh, or if a value that
// ssh needs is unresolved. An unresolved password counts as none.
func (h Host) Connection() (c Connection, err error) {
	first := func(keys ...string) string {
		for _, key := range keys {
			value := h.Vars[key]
			if what := input.Pasted(value); what != "" {
				err = fmt.Errorf("its %s has %s", key, what)
			}
			if unresolved(value) {
				err = fmt.Errorf("its %s is a template or is encrypted; set it to a plain value", key)
			}
			if value != "" {
				return value
			}
		}
		return ""
	}
	kind := first("ansible_connection")
	c.Address = cmp.Or(first("ansible_ssh_host", "ansible_host"), h.Name)
	c.User = first("ansible_ssh_user", "ansible_user")
	c.Port = first("ansible_ssh_port", "ansible_port")
	if key := first("ansible_ssh_private_key_file", "ansible_private_key_file"); key != "" {
		c.Args = []string{"-i", key}
	}
	for _, key := range []string{"ansible_ssh_args", "ansible_ssh_common_args", "ansible_ssh_extra_args"} {
		words, bad := splitWords(first(key), false)
		if bad != nil {
			return c, fmt.Errorf("its %s: %w", key, bad)
		}
		c.Args = append(c.Args, words...)
	}
	password := h.Vars["ansible_sudo_pass"]
	// The password of su is root's. Given to sudo it would fail, and could lock the user's account.
	if method := pluginName(h.Vars[becomeMethod]); method == "" || method == "sudo" {
		password = cmp.Or(password, h.Vars["ansible_become_pass"], h.Vars["ansible_become_password"])
	} else {
		c.OtherBecome = h.Vars[becomeMethod]
	}
	if !unresolved(password) {
		c.SudoPassword = password
	}
	if err == nil && !slices.Contains([]string{"", "ssh", "smart", "paramiko", "paramiko_ssh"}, pluginName(kind)) {
		err = fmt.Errorf("its ansible_connection is %.40q, but only ssh is supported", kind)
	}
	return c, err
}
