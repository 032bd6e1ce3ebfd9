# dominion steps patch-day.yaml '@web' --canary 1,10%,100% --max-failures 1
# drain and undrain are your programs that tell the load balancer.
- {run: [/usr/local/bin/drain]}
- {id: up, call: package.upgrade, with: {security: true}}
- {call: reboot.now, with: {if_wanted: true}}
- {call: network.check, with: {host: localhost, port: 443}, until: result.reached, retry: 2m}
- {run: [/usr/local/bin/undrain], always: true}
