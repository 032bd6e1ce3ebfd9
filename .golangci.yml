version: "2"
run:
  build-tags: [bench, faults, night, soak, system]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofumpt]
  settings:
    gofumpt:
      module-path: dominion
linters:
  default: none
  enable: [bodyclose, containedctx, contextcheck, errcheck, errorlint, gosec, govet, ineffassign, misspell, noctx, nolintlint, sloglint, sqlclosecheck, staticcheck, unparam, unused, usetesting]
  settings:
    gosec:
      # G104 is errcheck's; G304 and G703: paths are the administrator's; G404: jitter needs no secret.
      excludes: [G115, G104, G304, G703, G404]
    errcheck:
      # Closing what was only read, or is given up, has no error worth telling;
      # what was written is synced before.
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*crypto/tls.Conn).Close
        - (*net/http.Server).Close
        - (*database/sql.Rows).Close
        - (*database/sql.DB).Close
        - (*dominion/internal/trust/pki.Dir).Close
        - (*dominion/internal/wire/session.Stream).Close
        - (*dominion/internal/wire/session.Pulled).Close
        - (*dominion/blob.Store).Close
        - (*dominion/blob.Reader).Close
        - (*os.Root).Close
        - (*dominion/internal/sys/place.Place).Close
        - (*github.com/godbus/dbus/v5.Conn).Close
        - (*dominion/client.Conn).Close
        - (*dominion/audit.FileLog).Close
        - (*dominion/internal/store.DB).Close
        - (*dominion/client.Job).Close
        - (*dominion/client.Stream).Close
        - (*dominion/internal/wire/session.Duplex).Close
        - (*net.TCPConn).Close
        - (*dominion/internal/front/funccall.Job).Close
        - (*dominion/client.Pings).Close
        - (*dominion/confd.Client).Close
        - (*dominion/internal/provision/nodescript.Tree).Close
        - (*dominion/internal/provision/vnfs.Store).Close
        - (*dominion/internal/provision.Service).Close
        - (*connectrpc.com/connect.ServerStreamForClient).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    staticcheck:
      checks: [all, "-ST1000", "-QF1002", "-QF1008"]
    errorlint:
      errorf: false # %v hides a cause on purpose
    nolintlint:
      require-explanation: true
    sloglint:
      static-msg: true
      key-naming-case: snake
      forbidden-keys: [err] # the key is "error"
  exclusions:
    generated: strict
    rules:
      # Tests open what they wrote, start what they built, and talk to themselves.
      - path: (_test\.go|fleettest/|storetest/|pgtest/|faulttest/|sessiontest/|pagetest/|accounttest/|coretest/|overlordtest/|miniontest/|metatest/|bmctest/)
        linters: [gosec, noctx, errcheck, unparam, contextcheck, sqlclosecheck]
      # The store keeps its prepared statements, and closes rows in its iterators.
      - path: ^internal/store/
        linters: [sqlclosecheck]
      # Listening and looking up a port at the start wait for nobody.
      - text: net\.(Listen|LookupPort) must not be called
        linters: [noctx]
      # These hang on the daemon's life, or on the session, not on a request.
      - text: (showCheckpoint|sendOutput|announce->notify|find->find\$1->ask|raw->raw|do->do)
        linters: [contextcheck]
      # It takes the context from its command.
      - text: ->readHosts
        linters: [contextcheck]
      # Sites encrypt their backups to ssh and X25519 keys, which must keep working.
      - path: ^internal/overlord/server/backuparchive/
        text: not post-quantum
        linters: [staticcheck]
      # Man pages are for everybody.
      - path: ^internal/cli/man.go
        text: G301
        linters: [gosec]
      - path: ^internal/wire/session/tls.go
        text: G402
        linters: [gosec]
