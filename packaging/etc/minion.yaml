# The minion, Dominion's agent. It needs overlords and pin; docs/reference/configuration.md lists all keys.
# After a change: dominion config check && systemctl restart dominion-minion

# The overlord, with each of its hosts. The default port is 51235.
#overlords: [dc1.example.org]

# The fingerprint of the fleet's root. "dominion pin" prints it on the overlord.
#pin: sha256:0000000000000000000000000000000000000000000000000000000000000000

# The digest of the roster that this machine obeys. "dominion roster adopt" writes it.
#roster: sha256:0000000000000000000000000000000000000000000000000000000000000000

# The name of this machine. Default: the host name.
#name: web1.example.org

# A file with a join token. Without one the machine waits for "dominion cert sign".
#token_file: /etc/dominion/minion.token

# An HTTP proxy on the way to the overlord, and a file of mode 0600 with USER:PASSWORD.
#proxy: http://proxy.example.org:3128
#proxy_login_file: /etc/dominion/proxy.login

# Who may call what on this machine, whatever the overlord allows.
#policy: /etc/dominion/minion-policy.yaml

# The user of Nagios plugins, and those that orders may run. Without this, a check can become root.
#checks: {user: nagios, plugins: [check_load, check_users]}

# Whether orders may install your own modules.
#modules_push: false

# debug, info, warn or error.
#log_level: info

# text (key=value) or json.
log_format: text
