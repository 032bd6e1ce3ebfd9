"""Run a site's Func module for Dominion's agent, one process for each call.

The agent starts `python3 -m func.minion.host`, and writes one JSON object to its standard input:

    module     the module's name for Func, such as site.rack
    files      the path of each of the site's Python files that is safe to run, by that kind of name
    unsafe     the reason for each other file
    method     the method to call; without it, the host describes the module
    arguments  the values by the names of the parameters
    built_in   the methods of each of Func's built-in modules, which the host may call
    key        the secret for those calls

For such a call, the host writes a line of JSON with key, method and args to file descriptor 3. On descriptor 4, the
agent answers with a line that has value or error.

The host prints one JSON object with one of these keys. All that the module prints goes to standard error.

    problem    why the module cannot be loaded, and the next step
    helper     true: the file has no class on FuncModule
    module     the description; the key warning beside it names a likely mistake, or is empty
    value      what the method returned
    raised     the type, message and place of its exception

`dominion call` converts an argument whose parameter has a type, from register_method_args, an annotation or a default
value. A list is written as a,b or in JSON, and a hash in JSON. As in Func, registered ranges and validators are not
enforced. In results, tuples, sets and iterators become lists, dates become text, and integers of more than 64 bits
arrive as floats. An xmlrpc.client.Binary never becomes text.

Unless dominion_effects says otherwise, only inventory, grep and the standard methods that describe a module count as
read-only. A call finishes only when all its threads have finished. While the import of one module hangs, changes to the
others do not take effect.

Agent and package are upgraded separately, so both ignore keys that they do not know.
"""
