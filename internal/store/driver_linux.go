package store

import (
	"database/sql/driver"

	"modernc.org/sqlite"
)

func sqliteConnector(dsn string) (driver.Connector, error) { return sqlite.NewConnector(dsn) }
