package postgres

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"dominion/internal/store/pgurl"
)

// credentials reads the password and the certificates of a URL again for each connection, as libpq does. All other
// settings stay as they were at the start, so no change of a file leads to another database or schema.
type credentials struct {
	url      string
	first    *pgx.ConnConfig                // first has the settings of the start.
	accepted atomic.Pointer[pgx.ConnConfig] // accepted has those of the last login, or else it is first.
}

// readConfig returns the settings for the next connection. If a file is unusable, it says why, and the credentials
// that the server has last accepted take its place.
func (c *credentials) readConfig() (config *pgx.ConnConfig, problem error) {
	config = c.accepted.Load().Copy()
	fresh, err := pgurl.Parse(c.url)
	if err != nil {
		return config, err
	}
	if !pgurl.IsSameRoute(c.first, fresh) {
		return config, errors.New("the connection files now specify a different server, database, user or TLS mode, " +
			"which requires a restart")
	}

	pgurl.RenewCertificates(config, fresh, c.url)
	if fresh.Password == "" && config.Password != "" {
		return config, errors.New("the connection files no longer contain a password for this database")
	}
	config.Password = fresh.Password
	return config, nil
}

// connector opens the connections of a pool.
type connector struct {
	credentials *credentials
	onNotice    pgconn.NoticeHandler
}

// Driver implements driver.Connector.
func (connector) Driver() driver.Driver { return stdlib.GetDefaultDriver() }

// Connect implements driver.Connector.
func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	config, problem := c.credentials.readConfig()
	own := *config
	own.OnNotice = c.onNotice

	conn, err := stdlib.GetConnector(own).Connect(ctx)
	if err != nil {
		return nil, &dialError{cause: err, files: problem}
	}
	c.credentials.accepted.Store(config)
	return conn, nil
}

// dialError says why no connection came about. The server may have refused the login.
type dialError struct {
	cause error
	files error // files is the problem of readConfig, or nil.
}

func isDialError(err error) bool {
	_, is := errors.AsType[*dialError](err)
	return is
}

func (e *dialError) Unwrap() error { return e.cause }

func (e *dialError) Error() string {
	if e.files == nil {
		return ShortenError(e.cause).Error()
	}
	return fmt.Sprintf("%v; and the files for the connection cannot be used: %v", ShortenError(e.cause), e.files)
}
