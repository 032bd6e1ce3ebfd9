# The overlord, Dominion's server. Every key is optional; docs/reference/configuration.md lists all of them.
# After a change: dominion config check && systemctl restart dominion-overlord

# The name in the overlord's certificate. It cannot change after the first start. Default: the host name.
#name: dc1.example.org

# The address on which the overlord listens for machines and operators.
#listen: ":51235"

# The address at which machines reach this host; it appears in the install line.
# Default: the host's main IP address.
#address: dc1.example.org

# The state directory, with keys and data. It has the fleet's root key, so save it with dominion backup.
#state: /var/lib/dominion/overlord

# A PostgreSQL database to use instead of the SQLite file. Put its password into /root/.pgpass.
#store: postgres://dominion@db1/dominion

# The access policy: who may call which methods on which machines.
# Without a policy every operator may do everything.
#policy: /etc/dominion/policy.yaml

# Machines that get a certificate without a token.
#autosign: [{names: "web*", networks: [10.0.0.0/8]}]

# If an order changes more than this number of machines, the operator has to confirm it.
#guard: 100

# How long the results of jobs are kept, and the maximum total size of their outputs.
#retention: {results: 8760h, outputs: 2G}

# The directory for the daily backups, and how many of them are kept.
#backup: {dir: /var/backups/dominion, keep: 7}

# Metrics for Prometheus, on loopback.
#metrics_listen: 127.0.0.1:9235

# How long a machine must be offline before the overlord raises an event.
#presence: {after: 5m}

# The lowest level that is logged: debug, info, warn or error.
#log_level: info

# The format of the log: text (key=value) or json.
log_format: text
