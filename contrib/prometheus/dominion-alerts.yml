# Alert rules for Prometheus. docs/reference/metrics.md describes them, and docs/operate/metrics.md their scrape jobs.
groups:
  - name: dominion
    rules:
      - alert: DominionDown
        expr: up{job=~"dominion.*"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape the overlord {{ $labels.instance }}.
          description: "The overlord is down, or refuses the login. Prometheus' list of targets shows the error."

      - alert: DominionStoreUnreachable
        expr: dominion_store_reachable == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The database of the overlord {{ $labels.instance }} does not answer.
          description: The overlord accepts no order until the database is back.

      - alert: DominionFailure
        expr: dominion_problems{level="failure"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The overlord {{ $labels.instance }} reports a failure: {{ $labels.subject }}."
          description: "To see it, run: dominion status"

      - alert: DominionWarning
        expr: dominion_problems{level="warning"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The overlord {{ $labels.instance }} reports a problem: {{ $labels.subject }}."
          description: "To see it, run: dominion status"

      - alert: DominionMachinesOffline
        expr: dominion_minions_offline{reason="unplanned"} > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Offline machines of the overlord {{ $labels.instance }}: {{ $value }}."
          description: "To list them, run: dominion machines --offline"

      - alert: DominionMachinesRefuseOrders
        expr: dominion_minions_refusing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Machines of the overlord {{ $labels.instance }} that refuse orders: {{ $value }}."
          description: "To see why, run: dominion machines"

      # Like dominion status, this leaves 30 hours for a daily backup.
      - alert: DominionBackupOld
        expr: time() - dominion_backup_last_success_timestamp_seconds > 30 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last backup of the overlord {{ $labels.instance }} is {{ $value | humanizeDuration }} old.
          description: "On its host, run: journalctl -u dominion-backup"

      - alert: DominionBackupMissing
        expr: dominion_store_reachable unless dominion_backup_last_success_timestamp_seconds
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The overlord {{ $labels.instance }} knows of no backup that was made on its host.
          description: "On its host, run: dominion backup --daily"

      # The second part applies if the scrape may not read the names of schedules.
      - alert: DominionScheduleProblem
        expr: dominion_schedule_problems > 0 or on (job, instance, problem) dominion_schedules_problems > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Machines with the problem "{{ $labels.problem }}" in {{ or $labels.schedule "a schedule" }}: {{ $value }}.
          description: "To see them, run: dominion events --open"

      - alert: DominionSecurityUpdatesPending
        expr: dominion_minions_security_state{state="pending"} > 0
        for: 2d
        labels: {severity: warning}
        annotations:
          summary: "Machines of the overlord {{ $labels.instance }} that lack security updates: {{ $value }}."
          description: "To list them, run: dominion inventory '*' security"

      - alert: DominionSecurityUpdatesUnknown
        expr: sum without (state) (dominion_minions_security_state{state=~"old_lists|unknown"}) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Machines of the overlord {{ $labels.instance }} whose security updates are not known: {{ $value }}."
          description: "To see why, run: dominion inventory '*' security"
