#!/usr/bin/python3
import sys

print("cleaned", *sys.argv[1:])
