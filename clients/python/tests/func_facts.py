"""Call only the machines whose facts match."""

import os

from func.minion.facts.query import Q
from func.overlord.client import Overlord

far, kernel = Overlord("low-1", delegate=True), os.uname().release
print(far.filter(kernel=kernel).test.ping(), far.filter(kernel=kernel, os="none").test.ping())
print(far.filter(os="none").filter_or(kernel__startswith=kernel[0], os="other").test.ping())
print(far.filter(os="none").and_or(kernel=kernel).test.ping())
print(far.set_complexq(~Q(os="none") & (Q(os="other") | Q(kernel=kernel))).test.ping())
print(far.set_complexq(~Q(kernel=kernel)).test.ping(), far.test.ping())
