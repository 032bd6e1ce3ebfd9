package answer

import "google.golang.org/protobuf/reflect/protoreflect"

// fields has the rules of one message, by the names in its .proto file.
type fields map[protoreflect.Name]rule

// declareFields returns the rules of all messages that an answer can contain. Each string field needs one.
//
// A kind must admit all that an honest overlord of any release sends, so read the code that fills the field. Mark a
// list as rows only if the result is still right without one of them.
func declareFields() map[string]fields {
	return map[string]fields{
		// Enrolment and sign-on.
		"EnrolResponse": {
			"detail":      text,
			"fingerprint": digest,
			"root_host":   text,
		},
		"ProviderResponse": {
			"issuer":        text,
			"client_id":     text,
			"scopes":        text,
			"client_secret": text,
			"challenge":     word,
		},

		// Status. A notice decides the exit status, so none is left out. On a host that has joined another,
		// root_host is a sentence.
		"StatusResponse": {
			"name":            name,
			"version":         text,
			"log_id":          word,
			"audit_problem":   text,
			"store_problem":   text,
			"pin":             digest,
			"root_host":       text,
			"store_warning":   text,
			"refusing_names":  omittable(folded),
			"policy_warnings": text,
			"away_names":      omittable(folded),
			"hosts":           omittable(address),
			"cloned_names":    omittable(folded),
		},
		"Notice": {
			"subject": keyword,
			"level":   keyword,
			"text":    text,
		},
		"CertificateEnd": {
			"kind":    keyword,
			"subject": text,
			"names":   omittable(folded),
			"text":    text,
		},
		"Parent": {
			"name":    name,
			"address": omittable(address),
		},

		// Targets. An order is signed for these names, and spares those in maintenance, so nothing is left out.
		"ResolveResponse": {
			"names":       folded,
			"unknown":     folded,
			"conflicts":   folded,
			"silent":      folded,
			"unjudged":    folded,
			"offline":     folded,
			"hints":       text,
			"label_hints": text,

			"where_mistakes": text,
			"waiting_jobs":   text,
			"waiting_items":  text,
			"unlabelled":     folded,
		},

		// Machines. An agent chooses its own version, and must not be able to hide by it.
		"MinionsResponse": {
			"minions":  rows,
			"unknown":  folded,
			"unjudged": omittable(folded),
		},
		"Minion": {
			"name":          name,
			"agent_version": text,
			"address":       omittable(address),
			"fingerprint":   digest,
			"dial_address":  omittable(address),
			"problem":       text,
			"labels":        mapOf(labelKey, text),
		},
		"TreeMinionsResponse": {
			"minions": rows,
			"unknown": folded,
			"silent":  folded,

			"undecided":     folded,
			"hidden_labels": folded,
		},
		"TreeMinion": {
			"via":    route,
			"groups": omittable(group),
		},
		"Census": {
			"classes":    rows,
			"label_keys": omittable(labelKey),
		},
		"MachineClass": {
			"names":         omittable(folded),
			"via":           route,
			"agent_version": text,
			"groups":        omittable(group),
		},
		"TreeSummary": {
			"overlords":   rows,
			"missing":     omittable(folded),
			"conflicts":   omittable(folded),
			"unconfirmed": omittable(folded),
		},
		"TreeOverlord": {
			"path":    route,
			"problem": text,
		},

		// Modules.
		"ModulesResponse": {
			"disabled": rows,
		},
		"OfferedMethod": {
			"names": omittable(folded),
		},
		"DisabledModule": {
			"name":   hostPath,
			"reason": text,
			"names":  omittable(folded),
		},

		// Pings and jobs. The client accounts for each machine, and a short page is the last page of a list of jobs.
		// So no row is left out. A job whose stored names are damaged must not hide the other jobs.
		"PingEvent": {
			"hints": text,
		},
		"Pong": {
			"machine": name,
			"detail":  text,
			"via":     route,
		},
		"Job": {
			"login":    text,
			"job":      jobID,
			"operator": actor,
			"method":   method,
			"target":   text,
			"names":    omittable(folded),
			"unknown":  omittable(folded),
			"reason":   text,
			"waiting":  omittable(folded),
			"line":     text,
			"comment":  text,
			"held":     omittable(folded),
			"reruns":   jobID,
			"left_out": folded,
			"outcome":  keyword,
		},
		"JobNotes": {
			"waits":    mapOf(text, folded),
			"warnings": mapOf(text, folded),
			"offline":  mapOf(text, folded),
		},
		"Accepted": {
			"job": jobID,
		},
		"Recent": {
			"machines": folded,
			"stream":   keyword,
			"problem":  text,
		},
		"Output": {
			"machine": name,
			"stream":  keyword,
		},
		"ResultGroup": {
			"ran":    keyword,
			"cause":  text,
			"names":  folded,
			"detail": text,
		},
		"Progress": {
			"waiting": folded,
			"problem": text,
		},
		"Closed": {
			"reason": text,
		},
		"CancelResponse": {
			"running": folded,
			"skipped": folded,
		},
		"Unreached": {
			"job":      jobID,
			"kind":     text,
			"operator": actor,
			"method":   method,
			"machines": folded,
			"reason":   text,
		},
		"Rolling": {
			"paused_by": text,
			"waits_for": text,
		},
		"Rollout": {
			"rules":    text,
			"partners": folded,
		},
		"Stage": {
			"names":       folded,
			"key":         text,
			"failed":      folded,
			"unreachable": folded,
			"skipped":     folded,
		},

		// Groups, labels and maintenance. On a machine, any local account can be the operator of a maintenance.
		"GroupsResponse": {
			"groups":  rows,
			"sources": rows,
		},
		"Group": {
			"name":    group,
			"members": omittable(folded),
			"live":    text,
			"where":   text,

			"sites":     omittable(route),
			"undecided": folded,
		},
		"Coverage": {
			"left_out": folded,
			"silent":   folded,
		},
		"GroupSource": {
			"name":    group,
			"file":    hostPath,
			"groups":  omittable(group),
			"problem": text,
		},
		"SetGroupResponse": {
			"unknown": folded,
			"hints":   text,
		},
		"DeleteGroupResponse": {
			"hints": text,
		},
		"FindOwnersResponse": {
			"owners":    mapOf(route, folded),
			"rest":      folded,
			"undecided": folded,
			"sites":     folded,
		},
		"ProbeServicesResponse": {
			"reason":    text,
			"failed":    text,
			"restarted": text,
		},
		"LabelsResponse": {
			"labels": rows,
		},
		"Label": {
			"key":      labelKey,
			"value":    text,
			"machines": omittable(folded),
			"sites":    mapOf(route, folded),
		},
		"SetLabelsResponse": {
			"changed": folded,
			"unknown": folded,
			"hints":   text,
		},
		"MaintenanceList": {
			"maintenance": rows,
			"planned":     rows,
			"hints":       text,
		},
		"Maintenance": {
			"machines": folded,
			"operator": text,
			"reason":   text,
			"site":     route,
		},
		"BeginMaintenanceResponse": {
			"jobs": jobID,
		},

		// The map. It is saved and decides routes, so no machine and no conflict is left out.
		"BuildMapEvent": {
			"line": text,
		},
		"FleetMap": {
			"cuts": text,
		},
		"MapNode": {
			"name":        name,
			"fingerprint": digest,
			"problem":     text,
		},
		"MapConflict": {
			"name":   name,
			"places": text,
		},

		// The cluster. Names that were imported from Ganeti need not be names of machines.
		"ClusterChanged": {
			"note": text,
		},
		"ClusterShowResponse": {
			"name":           omittable(word),
			"uuid":           omittable(word),
			"master":         omittable(word),
			"master_address": omittable(address),
			"nodes":          rows,
			"candidates":     rows,
			"problem":        text,
		},
		"ClusterNode": {
			"name":      word,
			"primary":   omittable(address),
			"secondary": omittable(address),
			"role":      keyword,
		},
		"ClusterCandidate": {
			"name":   word,
			"state":  keyword,
			"reason": text,
			"listen": omittable(address),
		},
		"ClusterInstancesResponse": {
			"instances": rows,
		},
		"ClusterInstance": {
			"name":      word,
			"uuid":      omittable(word),
			"primary":   word,
			"secondary": word,
			"state":     keyword,
		},
		"ClusterNIC": {
			"ip":   omittable(address),
			"link": text,
		},

		// Certificates and tokens.
		"CertsResponse": {
			"pending": rows,
			"certs":   rows,
		},
		"OperatorsResponse": {
			"operators": rows,
		},
		"PendingRequest": {
			"name":        name,
			"role":        keyword,
			"fingerprint": digest,
			"source":      address,
			"conflict":    text,
		},
		"Cert": {
			"name":        name,
			"role":        keyword,
			"fingerprint": digest,
			"serial":      digest,
			"granted_by":  text,
			"reason":      text,
		},
		"SignCertResponse": {
			"signed": omittable(name),
			"held":   omittable(name),
		},
		"RejectCertResponse": {
			"rejected": omittable(name),
		},
		"RevokeCertResponse": {
			"serials":           digest,
			"requests":          digest,
			"nodes":             folded,
			"jobs":              jobID,
			"machines":          folded,
			"other_serials":     digest,
			"groups":            group,
			"rules":             groupOrAll,
			"same_key":          actor,
			"key_at_site":       digest,
			"labels":            mapOf(labelKey, text),
			"schedules":         word,
			"schedules_may_run": mapOf(word, folded),
			"may_have_moved":    folded,
			"overlords":         folded,
			"untold":            folded,
		},
		"MovedMachine": {
			"name":     name,
			"overlord": name,
		},
		"RemoveMachinesResponse": {
			"removed": folded,
		},
		"KeptMachines": {
			"machines": folded,
			"reason":   text,
		},
		"CreateTokenResponse": {
			"token": word,
		},
		"AddOperatorResponse": {
			"token": word,
		},
		"TokensResponse": {
			"tokens": rows,
			"former": rows,
		},
		"Token": {
			"id":         word,
			"name":       pattern,
			"role":       keyword,
			"networks":   address,
			"created_by": actor,
			"pool":       word,
			"lost_right": text,
			"labels":     mapOf(labelKey, text),
		},
		"Install": {
			"hosts":   address,
			"key_pin": digest,
		},

		// The policy.
		"ShowPolicyResponse": {
			"operator": actor,
			"teams":    omittable(word),
			"above":    name,
		},
		"PolicyLine": {
			"keys": mapOf(keyword, text),
		},
		"CheckPolicyResponse": {
			"notes": text,
		},
		"PolicyVerdict": {
			"machines": folded,
			"reason":   text,
		},

		// The audit log and recovery. A record is bytes, which verification needs unchanged.
		"AuditVerifyEvent.Problem": {
			"what": text,
		},
		"RedactResponse": {
			"not_reached": text,
		},
		"RecoverResponse": {
			"why":     text,
			"kept":    word,
			"revoked": omittable(actor),
			"heard":   folded,
			"unheard": folded,
			"ahead":   folded,
			"late":    text,
			"effects": rows,
			"too_old": folded,
		},
		"RestoreEffect": {
			"kind":     keyword,
			"name":     word,
			"state":    keyword,
			"machines": folded,
			"detail":   text,
		},
		"LostChange": {
			"actor":   text,
			"action":  text,
			"subject": text,
		},
		"WithdrawnOrder": {
			"job":      jobID,
			"machines": folded,
		},

		// Events and alerts. An event hook has the name of its file.
		"EventsResponse": {
			"events":  rows,
			"unknown": folded,
		},
		"Event": {
			"machine":  name,
			"way":      route,
			"name":     word,
			"text":     text,
			"value":    text,
			"machines": omittable(folded),
		},
		"RunningSteps": {
			"job":      jobID,
			"schedule": word,
			"machines": folded,
		},
		"SetRulesResponse": {
			"not_stopped": folded,
			"too_old":     folded,
		},
		"DestinationsResponse": {
			"destinations": rows,
			"directory":    hostPath,
		},
		"Destination": {
			"name":    hostPath,
			"file":    hostPath,
			"does":    text,
			"groups":  omittable(group),
			"set_by":  actor,
			"problem": text,
		},
		"SetDestinationResponse": {
			"replaced": text,
			"dropped":  text,
		},

		// Previews. A difference that is left out would look like no change.
		"Preview": {
			"action": keyword,
			"notes":  text,
		},
		"SettingDifference": {
			"field":    text,
			"before":   text,
			"after":    text,
			"machines": folded,
		},
		"PreviewRulesResponse": {
			"stale": text,
		},
		"PreviewScheduleResponse": {
			"stale": text,
		},

		// The inventory. A note says which machines are unknown, so none is left out.
		"InventoryResponse": {
			"items":   rows,
			"changes": rows,
			"silent":  folded,
			"groups":  folded,
		},
		"InventoryItem": {
			"name":     text,
			"value":    text,
			"machines": omittable(folded),
			"except":   folded,
		},
		"InventoryChange": {
			"machine": name,
			"section": keyword,
			"name":    text,
			"from":    text,
			"to":      text,
			"jobs":    rows,
		},
		"InventoryJob": {
			"job":      jobID,
			"operator": actor,
			"method":   method,
		},
		"InventoryNote": {
			"kind":     keyword,
			"machines": omittable(folded),
			"reason":   text,
		},

		// Requests for approval, and schedules.
		"ListRequestsResponse": {
			"requests": rows,
		},
		"ApprovalRequest": {
			"comment":   text,
			"state":     keyword,
			"detail":    text,
			"job":       jobID,
			"summary":   text,
			"approvers": actor,
		},
		"GrantedRequest": {
			"id":       text,
			"operator": actor,
			"summary":  text,
		},
		"StoppedWork": {
			"kind":     keyword,
			"name":     text,
			"operator": actor,
			"machines": folded,
			"reason":   text,
		},
		"CallRequest": {
			"continues": text,
			"left_out":  folded,
			"names":     folded,
			"unknown":   folded,
			"target":    text,
			"comment":   text,
		},
		"ListSchedulesResponse": {
			"schedules": rows,
		},
		"Schedule": {
			"state":    keyword,
			"comment":  text,
			"lines":    text,
			"machines": folded,
			"unable":   mapOf(text, folded),
			"may_run":  folded,

			"paused_by":      actor,
			"pause_reason":   text,
			"paused_on":      folded,
			"gains":          folded,
			"loses":          folded,
			"undecided":      folded,
			"target_problem": text,
			"renamed_out":    folded,
			"running":        folded,
			"unprotected":    mapOf(text, folded),
		},
		"PreviewRenameResponse": {
			"gains":    word,
			"loses":    word,
			"outdates": word,
			"refusal":  text,
		},
		"ScheduleRun": {
			"job": jobID,
		},

		// Nodes. The rows of an import match those of its request, and each node's power decides the exit status.
		"NodesResponse": {
			"nodes":   rows,
			"unknown": folded,
		},
		"Node": {
			"name":          name,
			"hwaddr":        address,
			"group":         group,
			"vnfs":          word,
			"running_vnfs":  word,
			"labels":        mapOf(labelKey, text),
			"boot":          keyword,
			"description":   text,
			"source":        address,
			"approved_by":   actor,
			"address":       address,
			"state":         omittable(word),
			"failure":       text,
			"claim":         address,
			"ended_state":   omittable(word),
			"ended_detail":  text,
			"boot_source":   address,
			"other_macs":    address,
			"failed_reason": text,
			"bmc":           text,
			"bmc_user":      text,
			"bmc_pin":       digest,
			"ip":            address,
			"card_ips":      address,
		},
		"ProvisionInfo": {
			"statedir":     hostPath,
			"rules":        keyword,
			"on_failure":   keyword,
			"shell":        hostPath,
			"method":       keyword,
			"master":       omittable(address),
			"prefix":       hostPath,
			"states":       omittable(word),
			"boot_address": address,
			"etc_problem":  text,
			"capsules":     omittable(word),
		},
		"AddNodeResponse": {
			"missing_vnfs": word,
		},
		"SetNodesResponse": {
			"nodes":        rows,
			"unknown":      folded,
			"missing_vnfs": word,
		},
		"ApproveNodesResponse": {
			"nodes":   rows,
			"unknown": folded,
		},
		"DeleteNodesResponse": {
			"deleted": folded,
			"unknown": folded,
		},
		"ImportNodesResponse": {
			"missing_vnfs": word,
		},
		"ImportedNode": {
			"outcome": keyword,
			"changes": text,
		},
		"PowerResponse": {
			"unknown": folded,
		},
		"PowerResult": {
			"name":  name,
			"power": keyword,
			"error": text,
		},
		"PowerOutcome": {
			"name":  name,
			"power": keyword,
			"error": text,
		},
		"BootsResponse": {
			"boots": rows,
		},
		"BootProgress": {
			"name":    name,
			"address": address,
			"stage":   text,
			"detail":  text,
			"file":    text,
		},
	}
}
