// Package provision serves machines that are installed from bare metal. It tracks nodes by MAC address,
// holds them until they are approved, and issues a nonce for each boot. It serves scripts, join tokens and
// files over provision/1, and scripts, kernels and initramfs images to iPXE.
//
// It declares the store interface that it needs and opens no listener. The caller identifies the
// certificate of a connection. docs/protocol/provision.md describes the protocol.
package provision
