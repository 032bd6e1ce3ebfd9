"""The modules that scripts for Func import. They work through the dominion program.

These names exist:

* func.overlord.client: Overlord and Client with filters, jobs and local.*; Minions, is_minion
* func.overlord.scripts: base_func_parser, handle_base_func_options, errorprint
* func.overlord.groups: Groups, which works on the overlord's groups
* func.overlord.delegation_tools: the functions that search a map, such as the map in
  Overlord.minionmap
* func.overlord.inventory, .mapper: FuncInventory and MinionMapper, each with run
* func.minion.facts.query, .query_utils, .overlord_query: Q, FuncLogicQuery, OverlordQuery
* func.jobthing, func.forkbomb: the status codes, job_status, get_open_ids; forkbomb.batch_run, on
  threads
* func.utils, func.CommonErrors, certmaster.utils: is_error, nice_exception and the other helpers
* certmaster.config, .commonconfig, func.commonconfig: readers for Func's files, which Dominion
  itself ignores

These are missing; the replacement follows the colon:

* Overlord.setup_ssl, key, cert and ca; func.overlord.sslclient: dominion login, or XML-RPC
* PuppetMinions, allow_unknown_minions, Minions.all_certs: enrol each machine
* the rest of certmaster, and its helpers for keys and triggers: certmaster-ca, hooks
* func.overlord.command, func_command, cmd_modules, FUNC_USAGE: run func
* overlord_module and Overlord.methods, for your own local.*: plain functions
* func.overlord.group and Groups.backend; DELEGATION_METH: the overlord keeps groups, and routes
  orders
* func.index_db; batch_run, clear_db and the like in jobthing: dominion job
* func.module_loader, minion_query, should_log, get_fresh_method_instance: the agent does their work
* fact_module, for facts of your own: a module; import func names such files
* func_module.log_all, AuditLogger, base_command: the audit log; argparse
* func.yaml; TerminalController and ProgressBar: PyYAML; curses

If a call fails on one machine, no exception is raised. Instead, that machine's result is the list
["REMOTE_ERROR", TYPE, MESSAGE, TRACE], also in a job that was started with async_=True. This
applies to unknown machines and methods, wrong arguments, timeouts, and machines that are offline.
If the policy forbids the call on a machine, that machine's error is AccessToMethodDenied, and the
other machines are still called. func-transmit reports errors in the same way.

The exception Func_Client_Exception means that the call failed as a whole: the target matches no
machine, the overlord does not answer, a required confirmation is missing, or the operator's key is
limited to one method.

If some machines of an asynchronous call were not sent the order, the job id that your script gets
has a suffix after a dot, which encodes the errors of those machines. To use such an id with
dominion job, give only the part before the dot. If that part is unsent, no job exists on the
overlord, and open_job_ids does not list the id.

Differences from Func:

* All machines are called at once; nforks has no effect. A name that belongs to no machine gets a
  REMOTE_ERROR as its result.
* To make a destructive call, or a change on more than 100 machines, set DOMINION_FUNC_UP_TO=N in
  the environment, where N is the largest number of machines that you allow.
* delegate=True uses the overlord's map, unless mapfile names a file of your own. If you do not pass
  delegate, the overlord's configuration decides whether the call is delegated.
* Func's default mapfile, /var/lib/func/map, is taken to mean the overlord's map. The file at that
  path is read only if Func wrote it and the default overlord has no map yet; you then get a
  warning.
* With both delegate=True and async_=True, a call waits and returns its results instead of a job id,
  as in Func. You can pass those results to job_status in place of an id.
* tail_log and check_progress only report whether the job has finished.
* local.copyfile.send returns False if the copy failed on a machine, and names that machine on
  standard error.
* Func's downed_hosts corresponds to the group func-hosts-down.
* With noglobs=True, a call raises if the target matches several machines. Func called one of them.
* Of a config argument, socket_timeout, host_down_list and delegate=False are used. It raises if it
  names other certificates or groups than the site's files. So do a script's own file of groups, a
  minionmap, and a mapfile without delegate.
* An unknown group is empty in a listing, such as Minions.get_all_hosts. In a call or an exclusion
  it raises.
* As in Func, attributes of the client such as config and port hide a module with the same name. To
  call such a module, write run("config", "get", []).
"""
