# The minion, Dominion's agent. The keys overlords and pin are required.
# docs/reference/configuration.md lists all keys.
# After a change: dominion config check && systemctl restart dominion-minion

# The address of the overlord. If it has standby hosts, list them too. The default port is 51235.
#overlords: [dc1.example.org]

# The fingerprint of the fleet's root key. "dominion pin" prints it on the overlord.
#pin: sha256:0000000000000000000000000000000000000000000000000000000000000000

# The digest of the roster that this machine obeys. "dominion roster adopt" writes it.
#roster: sha256:0000000000000000000000000000000000000000000000000000000000000000

# The name of this machine. Default: the host name.
#name: web1.example.org

# A file with an enrolment token. Without one, the machine waits until an operator runs "dominion cert sign".
#token_file: /etc/dominion/minion.token

# An HTTP proxy for connections to the overlord, and a file of mode 0600 with USER:PASSWORD for that proxy.
#proxy: http://proxy.example.org:3128
#proxy_login_file: /etc/dominion/proxy.login

# A local access policy: who may call which methods on this machine. The overlord cannot override it.
#policy: /etc/dominion/minion-policy.yaml

# The user that Nagios plugins run as, and the plugins that orders may run.
# Without this key, an operator who may run checks can gain root on this machine.
#checks: {user: nagios, plugins: [check_load, check_users]}

# Whether orders may install your own modules.
#modules_push: false

# The lowest level that is logged: debug, info, warn or error.
#log_level: info

# The format of the log: text (key=value) or json.
log_format: text
