# dominion steps slurm-node.yaml 'n[001-200]' --batch 20 --async
# A node that fails stays drained, so that it gets no jobs.
- run: scontrol update nodename="$(hostname -s)" state=drain reason='patch day'
- run: until sinfo -hN -n "$(hostname -s)" -o %T | grep -q '^drained'; do sleep 30; done
  timeout: 12h
- {call: package.upgrade}
- {call: reboot.now, with: {if_wanted: true}}
- {call: network.check, with: {host: localhost, port: 6818}, until: result.reached, retry: 5m}
- run: scontrol update nodename="$(hostname -s)" state=resume
