"""Func's public names on the caller's side are all there."""

import importlib

from func.overlord import client

FILTERS = "filter filter_or and_and and_or or_and or_or"
NAMES = {
    "certmaster.commonconfig": "CMConfig MinionConfig",
    "certmaster.config": "CONFIG_FILE read_config",
    "certmaster.utils": "REMOTE_ERROR daemonize get_hostname is_error nice_exception trace_me",
    "func.CommonErrors": "Func_Client_Exception canIgnoreSSLError canIgnoreSocketError",
    "func.commonconfig": "FUNCD_CONFIG_FILE OVERLORD_CONFIG_FILE FuncdConfig OverlordConfig",
    "func.forkbomb": "DEFAULT_FORKS batch_run",
    "func.jobthing": """JOB_ID_RUNNING JOB_ID_FINISHED JOB_ID_LOST_IN_SPACE JOB_ID_PARTIAL JOB_ID_REMOTE_ERROR
        RETAIN_INTERVAL get_open_ids job_status""",
    "func.minion.facts.overlord_query": "OverlordQuery display_active_facts",
    "func.minion.facts.overlord_query:OverlordQuery": "serialize_query display_active",
    "func.minion.facts.query": "BaseFuncQuery FuncLogicQuery IncompatibleTypeOperation Q",
    "func.minion.facts.query:FuncLogicQuery": f"{FILTERS} exclude set_compexq exec_query exec_query_with_facts result",
    "func.minion.facts.query_utils:Q": "add negate",
    "func.overlord.client": """DEFAULT_MAPLOC DEFAULT_PORT DEFAULT_TIMEOUT Client CommandAutomagic Func_Client_Exception
        Minions Overlord is_minion jobthing smart_bool""",
    "func.overlord.client:Minions": """all_hosts downed_hosts get_all_hosts get_all_up_hosts get_hosts_for_spec get_urls
        group_class is_minion minionmap""",
    "func.overlord.client:Overlord": f"""{FILTERS} check_progress cli_return cm_config config funcd_config job_status
        list_minions minionmap minions open_job_ids overlord_config run run_direct set_complexq tail_log""",
    "func.overlord.delegation_tools": """flatten_list get_all_paths get_paths_for_glob get_shortest_path group_paths
        groupby list_all_minions match_glob_in_tree match_glob_on_toplevel minion_exists_under_node""",
    "func.overlord.groups": "get_hosts_spec",
    "func.overlord.groups:Groups": """add_group add_host_list add_host_to_group add_hosts_to_group
        add_hosts_to_group_glob get_group_names get_groups get_groups_glob get_hosts get_hosts_by_group_glob
        get_hosts_glob remove_group remove_group_glob remove_group_list remove_host remove_host_glob remove_host_list
        save_changes show""",
    "func.overlord.inventory:FuncInventory": "run",
    "func.overlord.mapper:MinionMapper": "run",
    "func.overlord.scripts": "base_func_parser errorprint handle_base_func_options",
    "func.utils": """REMOTE_ERROR find_files_by_hostname getCacheDir get_all_host_aliases get_formated_jobid
        get_hostname_by_route is_error is_public_valid_method re_glob remove_weird_chars""",
}
ATTRIBUTES = """async_ delegate exclude_spec interactive mapfile minions_class nforks noglobs overlord_query port
    server_spec timeout verbose"""

for place, names in NAMES.items():
    module, _, member = place.partition(":")
    holder = importlib.import_module(module)
    holder = getattr(holder, member) if member else holder
    for name in set(names.split()) - set(dir(holder)):
        print(place, "lacks", name)
print("an Overlord lacks", sorted(set(ATTRIBUTES.split()) - set(dir(client.Overlord("top-1")))))
