#!/bin/sh
# Regenerates the Go code beside each .proto file. Needs protoc (Debian: protobuf-compiler).
set -eu
cd "$(dirname "$0")/.."
bin=$(mktemp -d)
trap 'rm -rf "$bin"' EXIT
go build -modfile=tools/go.mod -o "$bin/" google.golang.org/protobuf/cmd/protoc-gen-go connectrpc.com/connect/cmd/protoc-gen-connect-go
PATH="$bin:$PATH" protoc -I api --go_out=api --go_opt=paths=source_relative fleetpb/fleet.proto fleetpb/roster.proto auditpb/audit.proto apipb/access.proto apipb/alert.proto apipb/api.proto apipb/backup.proto apipb/inventory.proto apipb/label.proto apipb/maintenance.proto apipb/move.proto apipb/node.proto apipb/event.proto apipb/power.proto apipb/proof.proto apipb/recovery.proto apipb/rollout.proto apipb/roster.proto apipb/rosterpreview.proto apipb/schedule.proto apipb/tree.proto apipb/watcher.proto
PATH="$bin:$PATH" protoc -I api --connect-go_out=api --connect-go_opt=paths=source_relative apipb/access.proto apipb/alert.proto apipb/api.proto apipb/backup.proto apipb/inventory.proto apipb/label.proto apipb/maintenance.proto apipb/move.proto apipb/node.proto apipb/event.proto apipb/power.proto apipb/proof.proto apipb/recovery.proto apipb/roster.proto apipb/rosterpreview.proto apipb/schedule.proto apipb/tree.proto apipb/watcher.proto
