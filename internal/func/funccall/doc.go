// Package funccall calls methods by the names that they had in Func, with its arguments
// and its answers, on the machines of an overlord:
//
//	values, err := funccall.Call(ctx, conn, "web*", funccall.Options{}, "command.run", "uptime")
//	// map[web1:[0 " 10:02 …" ""] web2:[REMOTE_ERROR socket.error …]]
//
// It is one signed order for all machines, as any other. Which one is for funcd.Ask to
// say. Values are those of package xmlrpc; a text in them may have characters that XML
// cannot carry.
//
// A machine that did not answer has an error in place of its value, as with Func: a
// list that IsError knows. Of a call that depends on facts, machines whose facts do not
// match have no value.
package funccall
