package modules_test

import "testing"

// TestPlainMachine: with nobody below, there is nothing to show.
func TestPlainMachine(t *testing.T) {
	m := newMachine(t)
	m.gives(t, `{}`, "overlord.map_minions")
	m.gives(t, `{}`, "overlord.map_minions", "1")
	m.gives(t, `[]`, "certmastermod.get_hosts_to_sign")
	m.gives(t, `[]`, "certmastermod.get_signed_certs")
	m.gives(t, `[]`, "certmastermod.known_peers")
	m.gives(t, `false`, "certmastermod.peering_enabled")
	const raised = "failed: func.minion.codes.FuncException: "
	m.fails(t, raised+"only an operator can sign certificates; run on the overlord: dominion cert sign NAME",
		"certmastermod.sign_hosts", "web1")
	m.fails(t, raised+"overlords forward signed orders automatically; use: dominion call --delegate TARGET "+
		"command.run", "delegation.run", "command", "run", []string{"uptime"}, []any{[]string{"web1"}}, false, 1, nil)
}

func TestFact(t *testing.T) {
	m := newMachine(t)
	m.gives(t, `["facts", "hardware"]`, "fact.list_fact_modules")
	m.gives(t, `["facts.kernel", "facts.memory_gb", "facts.os", "facts.version", "hardware.kernel_version", "hardware.os_name", "kernel", "os"]`, "fact.list_fact_methods")
	m.gives(t, `{"name": "hardware", "description": "Facts of the machine.", "version": "0.0.1"}`, "fact.show_fact_module", "hardware")
	m.gives(t, `{}`, "fact.show_fact_module", "hard")
	m.gives(t, `{"name": "hardware.os_name", "tag": "os"}`, "fact.show_fact_method", "os")
	m.gives(t, `{}`, "fact.show_fact_method", "")
	m.gives(t, `"debian 13"`, "fact.call_fact", "hardware.os_name")
	m.gives(t, `24`, "fact.call_fact", "facts.memory_gb")
	m.gives(t, `{}`, "fact.call_fact", "nosuch")
	m.gives(t, `{"func.minion.modules.fact.list_fact_methods": ["facts.os", "hardware.os_name", "os"]}`, "fact.grep", "OS")
}
