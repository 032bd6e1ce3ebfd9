# The overlord, Dominion's server. Every key is optional; docs/reference/configuration.md lists all of them.
# After a change: dominion config check && systemctl restart dominion-overlord

# The name in its certificate. The first start fixes it. Default: the host name.
#name: dc1.example.org

# Where it listens for machines and operators.
#listen: ":51235"

# How machines reach this host; the install line has it. Default: the host's main IP address.
#address: dc1.example.org

# Keys and data. Back this directory up: it has the fleet's root key.
#state: /var/lib/dominion/overlord

# PostgreSQL in place of the SQLite file. Its password belongs in /root/.pgpass.
#store: postgres://dominion@db1/dominion

# Who may call what, and where. Without a policy every operator may do everything.
#policy: /etc/dominion/policy.yaml

# Machines that get a certificate without a token.
#autosign: [{names: "web*", networks: [10.0.0.0/8]}]

# An operator has to confirm a change on more machines than this.
#guard: 100

# Refuse a change with a likely mistake, such as a mistyped name after -x, unless it has --force.
#strict_orders: true

# How long results stay, and how much room their outputs get.
#retention: {results: 8760h, outputs: 2G}

# Where the daily backup goes, and how many stay.
#backup: {dir: /var/backups/dominion, keep: 7}

# Metrics for Prometheus, on loopback.
#metrics_listen: 127.0.0.1:9235

# How long a machine is away before there is an event.
#presence: {after: 5m}

# debug, info, warn or error.
#log_level: info

# text (key=value) or json.
log_format: text
