// Package packages installs, upgrades and removes a machine's packages: with apt on Debian-like systems,
// with dnf on Fedora-like ones, and with zypper on SUSE. A call finds its changes by comparing the installed packages
// before and after. A dry run reports the manager's plan.
//
// A change has two parts. Waiting for the lock, planning and downloading end with the call. The transaction
// does not (process.Detached), because dpkg and rpm leave packages half installed when they get a signal.
package packages

import (
	"context"
	"time"

	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "package", Missing: here.missing,
	Doc: "Manages packages with apt, dnf 4, dnf5 or zypper. On a machine that has only rpm, only the methods list, " +
		"installed and verify work. The package manager asks no questions: it keeps configuration files that you " +
		"have changed, and zypper accepts licences. If another program holds the package manager's lock, a method " +
		"that changes something waits for it. A timeout or a cancellation stops a call only while it waits or " +
		"downloads. Once dpkg or rpm has started, it runs to completion, even if the agent is killed; a shutdown " +
		"waits up to 10 minutes for it. A call that times out or is cancelled at that point fails, and lists the " +
		"unfinished changes in the field running. Until they are done, package.list shows the field busy. A " +
		"package counts as installed only when dpkg has fully configured it. If a crash has left packages partly " +
		"installed, the next install or upgrade completes them. An unreachable repository causes an error " +
		"when its package list is fetched. That happens with refresh=true, in package.upgrade, and in " +
		"package.pending when dnf or zypper finds that the list has expired. A package that is on hold in apt is " +
		"never changed: a call that names it changes the other packages, and then fails. A package name may " +
		"include an architecture: libc6:amd64 with apt, or glibc.i686 with dnf and zypper. You may also specify a " +
		"name that an installed package merely provides: vim then means vim-enhanced, for example. There are " +
		"three exceptions. package.remove refuses such a name. package.install prefers a package that really has " +
		"the name. And with apt, a name that belongs to a real package in the package lists always means that " +
		"package. With security=true, the security state is unknown unless one of the " +
		"distribution's own enabled repositories marks security fixes. These are the repositories that have the C " +
		"library, openssl, systemd or the kernel; with apt, only those of them that have the highest priority. " +
		"The state is also unknown while an update is pending in a component of Ubuntu, such as universe, that is " +
		"missing from the security suite in use. " +
		"CentOS Stream and Tumbleweed mark no fixes, so their state is known only while no update is pending at all.",
	Methods: []module.Method{
		module.Func("list", "Lists installed and partly installed packages, by name.",
			module.Read, here.list, module.MethodOptions{}),
		module.Func("installed", "Checks whether packages are installed.", module.Read, here.installed, module.MethodOptions{}),
		module.Func("pending", "Lists installed packages that have a newer version.", module.Read, here.pending, module.MethodOptions{Timeout: 10 * time.Minute}),
		module.Func("verify", "Finds files that differ from their installed packages. It reads every file.", module.Read, here.verify, long),
		module.Func("install", "Installs missing packages and their dependencies. It removes the packages that "+
			"they replace, with a warning, and refuses to remove any other. With apt and dnf, a named package that "+
			"is present as a dependency is marked as manually installed, so that it is not removed automatically. "+
			"zypper has no command for that. A name may be the absolute path of a .deb or .rpm file on the machine, "+
			"which needs the right command.run too. The file needs no signature, but no other user may be able to "+
			"change it. If its version is installed already, nothing changes.",
			module.Change, here.install, long),
		module.Func("upgrade", "Fetches the package lists, and upgrades packages to the newest version. It fails "+
			"if a package that you name is kept back, and warns if one is not installed. If updates may be missing, "+
			"it installs those that it finds, and then fails: when a repository is unreachable, the security state "+
			"is unknown, or Amazon Linux is frozen at one release.", module.Change, here.upgrade, long),
		module.Func("hold", "Keeps installed packages at their version, with apt-mark hold, dnf versionlock or zypper "+
			"addlock. dnf 4 needs its plugin versionlock, and dnf can still remove such a package.",
			module.Change, here.hold, long),
		module.Func("unhold", "Releases packages that are on hold.", module.Change, here.unhold, long),
		module.Func("remove", "Removes packages, and those that depend on them.", module.Destroy, here.remove, long),
	},
}

var long = module.MethodOptions{Timeout: 30 * time.Minute}

const (
	maxPackages = 8000 // in one answer, which leaves some 120 bytes for each
	maxUpdates  = 4000 // likewise 250
	maxChanges  = 6000 // likewise 160
	maxHeld     = 500
)

// ListIn is the input of list.
type ListIn struct {
	Pattern string `json:"pattern" doc:"only names that match this glob" default:"*" max:"255"`
}

// Packages is the answer of list.
type Packages struct {
	Manager  string    `json:"manager" doc:"apt, dnf or zypper; rpm if the machine has none of them"`
	Packages []Package `json:"packages" doc:"the packages, by name; at most 8000"`
	Cut      int       `json:"cut,omitempty" doc:"number of packages omitted from the list"`
	Busy     string    `json:"busy,omitempty" doc:"the program that is changing packages right now"`
}

// Package is an installed package.
type Package struct {
	Name    string `json:"name" doc:"its name"`
	Version string `json:"version" doc:"its version, with epoch and release"`
	Arch    string `json:"arch" doc:"its architecture"`
	State   string `json:"state,omitempty" doc:"only if it is partly installed: half-installed, reinst-required, unpacked, half-configured, triggers-awaited or triggers-pending"`
	Held    bool   `json:"held,omitempty" doc:"whether apt holds it at this version"`
}

// NamesIn is the input of installed.
type NamesIn struct {
	Names []string `json:"names" doc:"the names of the packages, without versions or wildcards" required:"true" min:"1" max:"500" pattern:"[A-Za-z0-9][A-Za-z0-9+._-]*(:[a-z0-9]([a-z0-9_-]*[a-z0-9])?)?"`
}

// Installed is the answer of installed.
type Installed struct {
	Packages []State `json:"packages" doc:"one entry for each requested name"`
	All      bool    `json:"all" doc:"whether all are installed"`
	Busy     string  `json:"busy,omitempty" doc:"the program that is changing packages right now"`
}

// State reports whether a package is installed.
type State struct {
	Name       string `json:"name" doc:"the package"`
	Installed  bool   `json:"installed" doc:"whether it is installed and fully configured"`
	Version    string `json:"version,omitempty" doc:"its version; the last one if several versions are installed"`
	State      string `json:"state,omitempty" doc:"the state of a partly installed package, as in package.list; or config-files if only its configuration files are left"`
	Held       bool   `json:"held,omitempty" doc:"whether apt holds it at this version"`
	ProvidedBy string `json:"provided_by,omitempty" doc:"if the requested name is provided by an installed package with a different name: that package"`
}

// PendingIn is the input of pending.
type PendingIn struct {
	Refresh         bool   `json:"refresh" doc:"fetch the package lists first"`
	Security        bool   `json:"security" doc:"only packages that are missing a security fix: a version from a suite such as bookworm-security, or one that an advisory of dnf or a security patch of zypper names"`
	SkipUnavailable bool   `json:"skip_unavailable" doc:"if a repository cannot be reached, continue without it"`
	Releasever      string `json:"releasever" doc:"on Amazon Linux: the release whose repositories are used, either latest or a version such as 2023.6.20241031; other systems ignore it" pattern:"(latest|[0-9]{4}[.][0-9]{1,3}[.][0-9]{8})?"`
}

// Pending is the answer of pending.
type Pending struct {
	Manager   string   `json:"manager" doc:"apt, dnf or zypper"`
	Updates   []Update `json:"updates" doc:"the packages, by name; at most 4000"`
	Held      []Update `json:"held,omitempty" doc:"updates that an upgrade skips, each with its reason; at most 500"`
	Cut       int      `json:"cut,omitempty" doc:"number of packages omitted from the list"`
	Busy      string   `json:"busy,omitempty" doc:"the program that is changing packages right now"`
	ListsDate string   `json:"lists_date,omitempty" doc:"only if there are no updates: the date of the package lists, in UTC. It is the date of the oldest repository's list or, with apt, of the newest security list"`
	Warning   string   `json:"warning,omitempty" doc:"why updates may be missing: the package lists are old, a repository was skipped or is frozen, or the security state is unknown"`
}

// Update is an installed package for which there is a newer version.
type Update struct {
	Name       string `json:"name" doc:"the package"`
	Arch       string `json:"arch" doc:"its architecture"`
	From       string `json:"from" doc:"the version that is installed"`
	To         string `json:"to" doc:"the newest version"`
	Origin     string `json:"origin,omitempty" doc:"the source of the new version, as the manager names it"`
	Reason     string `json:"reason,omitempty" doc:"only in the list held: why an upgrade skips this update. It is hold (apt-mark hold, or zypper addlock); phased (a phased update that has not reached this machine yet); dependencies (they cannot be met or, with zypper, the update has another vendor or a lower priority); pinned (apt's preferences hide a security fix); or excluded (by dnf's configuration, a version lock of dnf 4, or a repository priority that hides a security fix)"`
	ReplacedBy string `json:"replaced_by,omitempty" doc:"the package that replaces (obsoletes) this one; the field to then has the version of that package"`
}

// InstallIn is the input of install.
type InstallIn struct {
	Names           []string      `json:"names" doc:"the packages, each NAME, NAME=VERSION or /PATH, without wildcards" required:"true" min:"1" max:"500" pattern:"/[A-Za-z0-9+.~^%:@_/-]+[.](deb|rpm)|[A-Za-z0-9]([A-Za-z0-9+._-]*[A-Za-z0-9+])?(:[a-z0-9]([a-z0-9_-]*[a-z0-9])?)?(=[A-Za-z0-9]([A-Za-z0-9+.~^:_-]*[A-Za-z0-9+.~^])?)?"`
	Refresh         bool          `json:"refresh" doc:"fetch the package lists first, even in a dry run"`
	Downgrade       bool          `json:"downgrade" doc:"allow a version older than the one that is installed"`
	LockWait        time.Duration `json:"lock_wait" doc:"how long to wait for another program to release the package manager's lock" default:"1m0s" min:"0s" max:"1h"`
	DryRun          bool          `json:"dry_run" doc:"only show what would change"`
	SkipUnavailable bool          `json:"skip_unavailable" doc:"if a repository cannot be reached, continue without it"`
	Releasever      string        `json:"releasever" doc:"on Amazon Linux: the release whose repositories are used, either latest or a version such as 2023.6.20241031; other systems ignore it" pattern:"(latest|[0-9]{4}[.][0-9]{1,3}[.][0-9]{8})?"`
	NoRemove        bool          `json:"no_remove" doc:"fail instead of removing any package, even one that is replaced by a package with another name"`
	RemoveConflicts bool          `json:"remove_conflicts" doc:"with apt: allow the removal of conflicting packages, and of those that depend on them"`
}

// UpgradeIn is the input of upgrade.
type UpgradeIn struct {
	Names           []string      `json:"names" doc:"the names of the packages, without versions or wildcards; default: all" max:"500" pattern:"[A-Za-z0-9]([A-Za-z0-9+._-]*[A-Za-z0-9+])?(:[a-z0-9]([a-z0-9_-]*[a-z0-9])?)?"`
	Refresh         *bool         `json:"refresh" doc:"fetch the package lists first, even in a dry run. If you specify true, an unreachable repository stops the call before any upgrade. With false, the machine must have lists already" default:"true"`
	LockWait        time.Duration `json:"lock_wait" doc:"how long to wait for another program to release the package manager's lock" default:"1m0s" min:"0s" max:"1h"`
	DryRun          bool          `json:"dry_run" doc:"only show what would change"`
	Security        bool          `json:"security" doc:"only the packages that package.pending security=true lists; they get their newest version"`
	SkipUnavailable bool          `json:"skip_unavailable" doc:"if a repository cannot be reached, continue without it"`
	Releasever      string        `json:"releasever" doc:"on Amazon Linux: the release whose repositories are used, either latest or a version such as 2023.6.20241031; other systems ignore it" pattern:"(latest|[0-9]{4}[.][0-9]{1,3}[.][0-9]{8})?"`
	NoRemove        bool          `json:"no_remove" doc:"fail instead of removing any package, even one that is replaced by a package with another name"`
	RemoveConflicts bool          `json:"remove_conflicts" doc:"with apt: allow the removal of conflicting packages, and of those that depend on them"`
}

// RemoveIn is the input of remove.
type RemoveIn struct {
	Names    []string      `json:"names" doc:"the names of the packages, without versions or wildcards" required:"true" min:"1" max:"500" pattern:"[A-Za-z0-9]([A-Za-z0-9+._-]*[A-Za-z0-9+])?(:[a-z0-9]([a-z0-9_-]*[a-z0-9])?)?"`
	Purge    bool          `json:"purge" doc:"with apt: remove their configuration too"`
	LockWait time.Duration `json:"lock_wait" doc:"how long to wait for another program to release the package manager's lock" default:"1m0s" min:"0s" max:"1h"`
	DryRun   bool          `json:"dry_run" doc:"only show what would change"`
}

// Changed is the answer of methods that change something.
type Changed struct {
	Manager  string   `json:"manager" doc:"apt, dnf or zypper"`
	Changed  bool     `json:"changed" doc:"whether anything was done, or would be"`
	Changes  []Change `json:"changes,omitempty" doc:"the changes, by name; at most 6000"`
	Cut      int      `json:"cut,omitempty" doc:"number of changes omitted from the list"`
	Held     []string `json:"held,omitempty" doc:"packages that were not changed because they are on hold (release them with package.unhold); at most 500"`
	KeptBack []string `json:"kept_back,omitempty" doc:"packages that are not on hold, but were still not upgraded: the update is phased, pinned or excluded, or its dependencies cannot be met or would remove another package; at most 500"`
	Running  []Change `json:"running,omitempty" doc:"the changes that the package manager is still making after the call has timed out or was cancelled; at most 6000"`
	Note     string   `json:"note,omitempty" doc:"what is still running after the call has timed out or was cancelled"`
	Warning  string   `json:"warning,omitempty" doc:"names the repositories that were skipped, the packages that are removed as a side effect, and those that an upgrade names but that are not installed"`

	ListsDate    string   `json:"lists_date,omitempty" doc:"only in an upgrade with refresh=false: the date of the package lists, as in package.pending"`
	MarkedManual []string `json:"marked_manual,omitempty" doc:"named packages that were present as dependencies, and whose only change is that they are now marked as manually installed"`
}

// Change is one package that changed.
type Change struct {
	Name  string `json:"name" doc:"the package"`
	Arch  string `json:"arch,omitempty" doc:"its architecture; in a dry run it may be unknown"`
	From  string `json:"from,omitempty" doc:"the version before the change; missing if the package was not installed"`
	To    string `json:"to,omitempty" doc:"the version after the change; missing if the package was removed"`
	Was   string `json:"was,omitempty" doc:"its state before the change, if it was only partly installed, or only its configuration files were left"`
	State string `json:"state,omitempty" doc:"its state after the change, if it is only partly installed"`
}

// A database knows the installed packages. It is a manager, or rpm alone.
type database interface {
	name() string
	// list returns, in any order, the packages that are at least partly on the machine.
	list(ctx context.Context) ([]Package, error)
	// listSources is list with the name and version of each package's source package.
	listSources(ctx context.Context) ([]Package, error)
	// verify returns the output of rpm --verify or dpkg --verify for a package.
	verify(ctx context.Context, p Package) (string, error)
	// holder returns the program that is changing packages.
	holder(ctx context.Context) holder

	// findProvisions returns the packages that provide some names.
	findProvisions(ctx context.Context, names []string) ([]provision, error)
	// findVersioned returns the packages that a word names together with their version.
	findVersioned(have inventory, word string) inventory
}

// A manager is apt, dnf or zypper.
type manager interface {
	database

	// findReal returns those of some names that a package in a repository has.
	findReal(ctx context.Context, names []string) ([]string, error)
	// describeLists fetches nothing.
	describeLists(ctx context.Context) listState
	// findOwnRepos returns the repositories that have one of corePackages.
	findOwnRepos(ctx context.Context) (ownRepos, error)
	// refresh fetches the lists. It fails if one of them cannot be fetched.
	refresh(ctx context.Context) error
	// available returns the newer versions of the packages in have, whatever keeps them back.
	available(ctx context.Context, have inventory, security bool) (offer, error)
	// withoutSkipping returns a copy that fails at an unreachable repository, or nil if available skips none anyway.
	withoutSkipping() manager
	// installable splits an offer into the updates that an upgrade takes, and the others with their reasons.
	installable(ctx context.Context, have inventory, o offer) (updates, held []Update, err error)
	// narrow returns an upgrade that takes only the given updates, as far as the manager needs that said. ok is false if
	// it takes none.
	narrow(ctx context.Context, t task, updates []Update) (_ task, ok bool, err error)

	// plan returns the changes that do would make.
	plan(ctx context.Context, t task) ([]Change, error)
	// download is like plan, and also fetches the packages.
	download(ctx context.Context, t task) ([]Change, error)
	// do runs the transaction, and returns its output. The error may wrap process.ErrStillRunning.
	do(ctx context.Context, t task) (string, error)

	// fileSuffix returns how the name of a package's file ends.
	fileSuffix() string
	// inspectFile returns the package in a file.
	inspectFile(ctx context.Context, file string) ([]Package, error)

	readHolds(ctx context.Context, have inventory) (holdReader, error)
	// setHolds takes fullyHeld or notHeld.
	setHolds(ctx context.Context, have inventory, names []string, want holdState) error

	// locked reports whether an error means that another program holds a lock.
	locked(err error) bool
}

// Without a method, one of these would pass for rpm alone.
var _, _, _ manager = (*aptManager)(nil), (*dnfManager)(nil), (*zypperManager)(nil)

// Verbs that repair dpkg's database. rpm has no unfinished packages.
const (
	configure = "configure"  // finish the packages that are unpacked
	fixBroken = "fix-broken" // install what these need
)

// task is an operation on packages.
type task struct {
	verb      string // install, upgrade, remove, configure or fixBroken
	names     []string
	purge     bool
	downgrade bool
	noRemove  bool
	reinstall bool // unpack the packages again
	security  bool
	partial   bool     // go on without the packages that cannot be downloaded
	replaced  []Update // the updates of an upgrade that have another name

	files map[string]string // files has the path for each of names that comes from a file.
}
