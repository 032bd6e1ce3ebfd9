# dominion steps certificate.yaml '@web' --batch 10%
# site.pem lies beside this file, and has the key and the chain. After a failure the old one comes back.
- {id: keep, run: [cp, -p, /etc/nginx/site.pem, /etc/nginx/site.pem.old]}
- {id: new, copy: site.pem, to: /etc/nginx/site.pem, with: {mode: 0600}}
- {run: [nginx, -t], if: steps.new.changed}
- {call: service.reload, with: {name: nginx}, if: steps.new.changed}
- {call: network.check, with: {host: localhost, port: 443}, until: result.reached, retry: 30s}
- run: cp -p /etc/nginx/site.pem.old /etc/nginx/site.pem && systemctl reload-or-restart nginx
  if: failed && status.keep == "ok"
  always: true
