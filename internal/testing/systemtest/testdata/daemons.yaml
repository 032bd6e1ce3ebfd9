# The daemons of TestFleetReloadPutsAGoodFileInForceAndUndoesABadOne. %d stands for a digit that differs between the good
# files. The witness succeeds if the daemon has that file. Port 9999 of 127.0.0.1 is taken, for TCP and UDP.
nginx:
  file: /etc/nginx/nginx.conf
  good: "pid /run/nginx.pid; events {} http { server { listen 127.0.0.1:8001; return 200 v%d; } }"
  witness: curl -s 127.0.0.1:8001 | grep v%d
  bad:
    - "pid /run/nginx.pid; evnts {}"
    - "pid /run/nginx.pid; events {} http { server { listen 127.0.0.1:9999; } }"
apache2:
  night: true
  file: /etc/apache2/ports.conf
  good: Listen 127.0.0.1:801%d
  witness: curl -s 127.0.0.1:801%d | grep Apache
  bad: [Lisen 80, "Listen 127.0.0.1:9999"]
haproxy:
  file: /etc/haproxy/haproxy.cfg
  good: |
    frontend site
      mode http
      timeout client 1s
      bind 127.0.0.1:8020
      http-request return status 200 content-type text/plain string v%d
  witness: curl -s 127.0.0.1:8020 | grep v%d
  bad: ["frontend site\n  bnd :80\n", "frontend site\n  bind 127.0.0.1:9999\n"]
ssh:
  file: /etc/ssh/sshd_config
  good: VersionAddendum v%d
  witness: ssh-keyscan -t ed25519 127.0.0.1 2>&1 | grep ' v%d'
  bad: [PermitRootLogn no, "ListenAddress 127.0.0.1:22\nListenAddress 127.0.0.1:9999"]
ssh behind its socket:
  unit: ssh
  start: systemctl start ssh.socket
  before: systemctl stop ssh.service
  stop: systemctl stop ssh.socket
  file: /etc/ssh/sshd_config
  good: VersionAddendum socket%d
  witness: systemctl is-active ssh.socket && ssh-keyscan -t ed25519 127.0.0.1 2>&1 | grep ' socket%d'
  bad: [PermitRootLogn no, HostKey /etc/ssh/none]
postgresql:
  file: /etc/postgresql/15/main/conf.d/site.conf
  good: work_mem = 1%dMB
  witness: runuser -u postgres -- psql -Atc 'show work_mem' | grep 1%dMB
  bad: [work_mem = much, "listen_addresses = '127.0.0.1'\nport = 9999", "ssl = on\nssl_cert_file = '/etc/none.pem'"]
postfix:
  night: true
  method: file.block
  file: /etc/postfix/master.cf
  good: 127.0.0.1:2525 inet n - n - - smtpd -o smtpd_banner=v%d
  witness: echo quit | curl -sm 2 telnet://127.0.0.1:2525 | grep v%d
  bad: ["127.0.0.1:2525 inet n", "127.0.0.1:9999 inet n - n - - smtpd"]
postfix's main file:
  unit: postfix
  reloadonly: true
  method: file.block
  file: /etc/postfix/main.cf
  good: smtpd_banner = v%d
  witness: echo quit | curl -sm 2 telnet://127.0.0.1:25 | grep v%d
  bad: [smtpd_banner, inet_interfaces = loopback-only]
named:
  file: /etc/bind/named.conf.options
  good: 'options { listen-on { 127.0.0.1; }; listen-on-v6 { none; }; directory "/var/cache/bind"; dnssec-validation no; version "v%d"; };'
  witness: dig @127.0.0.1 +short +time=1 +tries=1 version.bind txt chaos | grep v%d
  bad:
    - "options { lisen-on { 127.0.0.1; }; };"
    - 'options { listen-on port 9999 { 127.0.0.1; }; directory "/var/cache/bind"; dnssec-validation no; };'
    - 'options { directory "/var/cache/bind"; dnssec-validation no; }; zone "example.org" { type primary; file "/etc/bind/named.conf"; };'
rsyslog:
  file: /etc/rsyslog.d/site.conf
  good: 'module(load="imtcp") input(type="imtcp" address="127.0.0.1" port="514%d")'
  witness: logger --tcp --server 127.0.0.1 --port 514%d text
  bad:
    - 'module(load="imtcp") input(type="imtcp" prot="5140")'
    - 'module(load="imtcp") input(type="imtcp" address="127.0.0.1" port="9999")'
chrony:
  start: echo DAEMON_OPTS=-x >/etc/default/chrony; systemctl start chrony # It must leave the host's clock alone.
  file: /etc/chrony/conf.d/site.conf
  good: local stratum %d
  witness: "chronyc tracking | grep 'Stratum *: %d'"
  bad: [lokal stratum 3, "allow\nbindaddress 127.0.0.1\nport 9999"]
prometheus:
  start: systemctl start prometheus; curl -f --retry 30 --retry-delay 1 --retry-all-errors 127.0.0.1:9090/-/ready
  file: /etc/prometheus/prometheus.yml
  good: "global: {scrape_interval: 2%ds}"
  witness: curl -s 127.0.0.1:9090/api/v1/status/config | grep 2%ds
  bad: ["global: {scrape_intervall: 20s}", "rule_files: [/etc/passwd]"]
docker:
  start: |
    mkdir -p /etc/docker
    echo '{"storage-driver": "vfs", "ip-forward": false}' >/etc/docker/daemon.json; systemctl start docker
  stop: systemctl stop docker.socket containerd
  file: /etc/docker/daemon.json
  good: '{"storage-driver": "vfs", "ip-forward": false, "labels": ["site=v%d"]}'
  witness: docker info | grep site=v%d
  bad:
    - '{"storage-driver": "vfs", "ip-forward": false,}'
    - '{"storage-driver": "vfs", "ip-forward": false, "default-runtime": "none"}'
keepalived:
  start: |
    printf 'vrrp_instance site {\ninterface eth0\nvirtual_router_id 7\nvirtual_ipaddress {\n192.0.2.100\n}\n}\n' \
      >/etc/keepalived/keepalived.conf
    systemctl start keepalived
  file: /etc/keepalived/keepalived.conf
  good: |
    vrrp_instance site {
      interface eth0
      virtual_router_id 7
      advert_int 0.1
      version 3
      virtual_ipaddress {
        192.0.2.10%d
      }
    }
  witness: ip address | grep 192.0.2.10%d
  bad:
    - "vrrp_instanze site {\n}\n"
    - "vrrp_instance site {\n interface none0\n virtual_router_id 7\n virtual_ipaddress {\n 192.0.2.99\n }\n}\n"
firewalld:
  arguments: [must_reconnect=false]
  file: /etc/firewalld/zones/public.xml
  good: <zone><port port="808%d" protocol="tcp"/></zone>
  witness: firewall-cmd --list-ports | grep 808%d
  bad: ['<zone><port', '<zone><service name="htps"/></zone>']
