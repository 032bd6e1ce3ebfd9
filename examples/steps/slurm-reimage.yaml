# dominion steps slurm-reimage.yaml 'c[001-100]' --canary 1 --batch 10 --healthy-for 3m --async
# For diskless nodes: the node script 70-slurm-resume resumes each after its boot.
# If a node does not resume, --healthy-for stops the rollout.
# A node that is drained already keeps its reason, and so stays drained.
- run: |
    reasons=$(sinfo -hN -n "$(hostname -s)" -o %E) && [ -n "$reasons" ] || exit 1
    if echo "$reasons" | grep -qx none; then
      scontrol update nodename="$(hostname -s)" state=drain reason=re-image
    fi
- run: until sinfo -hN -n "$(hostname -s)" -o %T | grep -qE '^(drained|down)'; do sleep 30; done
  timeout: 12h
- {call: reboot.now}
