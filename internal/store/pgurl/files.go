package pgurl

import (
	"cmp"
	"maps"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgservicefile"
)

// FilesOf returns the files that this process reads to connect to a database, by the URL parameter that names each:
// the password file, certificates and a key. The paths are absolute. Files that do not exist are left out.
func FilesOf(place string) map[string]string {
	if !IsURL(place) {
		return nil
	}
	_, query, _ := strings.Cut(place, "?")
	query = strings.ReplaceAll(query, "+", "%2B") // For libpq, a plus is no blank.
	given, _ := url.ParseQuery(query)             // the driver reports a malformed query
	home := "/"
	if u, err := user.Current(); err == nil {
		home = u.HomeDir
	}
	home = cmp.Or(os.Getenv("HOME"), home)
	service := readService(cmp.Or(given.Get("service"), os.Getenv("PGSERVICE")),
		cmp.Or(given.Get("servicefile"), os.Getenv("PGSERVICEFILE"), filepath.Join(home, ".pg_service.conf")))

	files := make(map[string]string)
	for _, f := range []struct{ parameter, variable, usual string }{
		{"passfile", "PGPASSFILE", ".pgpass"},
		{"servicefile", "PGSERVICEFILE", ".pg_service.conf"},
		{"sslrootcert", "PGSSLROOTCERT", ".postgresql/root.crt"},
		{"sslcert", "PGSSLCERT", ".postgresql/postgresql.crt"},
		{"sslkey", "PGSSLKEY", ".postgresql/postgresql.key"},
	} {
		named := cmp.Or(given.Get(f.parameter), service[f.parameter], os.Getenv(f.variable))
		path, err := filepath.Abs(cmp.Or(named, filepath.Join(home, f.usual)))
		if info, missing := os.Stat(path); err == nil && missing == nil && info.Mode().IsRegular() {
			files[f.parameter] = path
		}
	}
	return files
}

// readService returns the parameters of a service, or nil. The driver reports a service that it cannot find.
func readService(name, file string) map[string]string {
	if name == "" {
		return nil
	}
	services, err := pgservicefile.ReadServicefile(file)
	if err != nil {
		return nil
	}
	service, err := services.GetService(name)
	if err != nil {
		return nil
	}
	return service.Settings
}

// WithFiles returns a URL whose parameters name the given files: see FilesOf.
func WithFiles(place string, files map[string]string) string {
	if !IsURL(place) {
		return place
	}
	place, query, _ := strings.Cut(place, "?")
	place += "?" + strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return files[name] != ""
	}), "&")
	for _, name := range slices.Sorted(maps.Keys(files)) {
		place = withParameter(place, name, files[name])
	}
	return strings.TrimSuffix(place, "?")
}
