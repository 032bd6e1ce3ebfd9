//go:build system

package funcd

import "testing"

// Values at the edges of XML and of Python's marshaller come back as Python itself would read them.
func TestPythonEchoesOddValues(t *testing.T) {
	w := newPythonWorld(t, nil)
	w.python(t, `
import datetime
s = peer("operator-alice", use_builtin_types=True)
deep = "x"
for _ in range(50): deep = [deep]
for v in [float("nan"), -0.0, -float("inf"), 5e-324, 1e22, 0.1 + 0.2, "a\rb\r\nc", "\n", " ", "]]>", "&amp;", "<nil/>", "\x7f\x85\u2028\ufeff\ufffd\U0010ffff",
        "007", "True", b"", bytearray(b"\xff"), (1, (2,)), deep, [None] * 1000, {"faultCode": 1, "faultString": "x"}, {" a\n": 1, "<&>": {}},
        ["REMOTE_ERROR"], datetime.datetime(1, 1, 1), datetime.datetime(9999, 12, 31, 23, 59, 59), datetime.datetime(2028, 2, 29, 1, 2, 3, 4)]:
    (want,), _ = x.loads(x.dumps((v,), allow_none=True), use_builtin_types=True)
    is_(repr(s.test.echo(v)), repr(want))

# What XML cannot carry is a fault, and the connection goes on.
for v in ("\0", "\x1b[0m", "\ufffe"):
    assert "ExpatError" in fault(s.test.echo, v)[1], v
is_(s.test.ping(), 1)

# A client with another encoding learns which one to use.
is_(peer("operator-alice", encoding="UTF-8").test.echo("é€"), "é€")
assert "send UTF-8" in fault(peer("operator-alice", encoding="iso-8859-1").test.echo, "é")[1]
`)
}
