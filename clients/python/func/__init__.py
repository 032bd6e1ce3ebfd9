"""The modules that scripts for Func import. They work through the dominion program."""
