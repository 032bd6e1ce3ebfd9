package provisioning

import (
	"dominion/internal/provision"
	"dominion/internal/provision/boot"
)

// writeIPXE writes the script for a node's firmware.
func writeIPXE(b provision.BootScript) []byte {
	text, err := boot.IPXE{
		Kind: boot.Kind(b.Boot), Files: b.Files, HWAddr: b.HWAddr, Node: b.Node, Why: b.Why,
		VNFS: b.VNFS, Server: b.Server, Pin: b.Pin, Nonce: b.Nonce, Args: b.Args,
		KernelSum: b.KernelSum, InitramfsSum: b.InitramfsSum,
	}.Script()
	if err != nil { // unlikely: the values were validated when they were stored
		return []byte("#!ipxe\necho dominion: no script can be written for this machine\nsleep 60\nexit 1\n")
	}
	return text
}
