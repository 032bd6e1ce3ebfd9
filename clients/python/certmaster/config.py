"""Typed options in INI files, as Func's modules declare them."""

from __future__ import annotations

import configparser
import copy
import os
from collections.abc import Collection, Iterator
from typing import IO, Any, TypeVar
from urllib.parse import urlsplit

CONFIG_FILE = "/etc/certmaster/certmaster.conf"
_SCHEMES = ("http", "ftp", "file", "https")


class ConfigError(Exception):
    """A file is malformed, or an option does not exist."""

    def __init__(self, value: object = None) -> None:
        super().__init__(value)
        self.value = value


class Option:
    """An option whose value is a text. Subclasses override parse and tostring."""

    def __init__(self, default: Any = None) -> None:
        self.default = default
        self.inherit = False

    def __get__(self, config: BaseConfig | None, owner: type | None = None) -> Any:
        if config is None:
            return self
        return self._values(config).setdefault(self, copy.copy(self.default))

    def __set__(self, config: BaseConfig, value: Any) -> None:
        if isinstance(value, str):
            try:
                value = self.parse(value)
            except ValueError as e:
                raise ValueError(f"Error parsing {value!r}: {e}") from None
        self._values(config)[self] = value

    @staticmethod
    def _values(config: BaseConfig) -> dict[Option, Any]:
        values: dict[Option, Any] = vars(config).setdefault("_values", {})
        return values

    def clone(self) -> Option:
        """Return an option with the same settings and a value of its own."""
        return copy.copy(self)

    def parse(self, s: str) -> Any:
        """Return the value of a text, or raise ValueError."""
        return s

    def tostring(self, value: Any) -> str:
        """Return the text that parse reads as this value."""
        return str(value)


def Inherit(option_obj: Option) -> Option:
    """Return a copy of an option that takes the parent's value if the file has none."""
    option = option_obj.clone()
    option.inherit = True
    return option


class IntOption(Option):
    """A whole number."""

    def parse(self, s: str) -> Any:
        try:
            return int(s)
        except ValueError:
            raise ValueError("invalid integer value") from None


class FloatOption(Option):
    """A number."""

    def parse(self, s: str) -> Any:
        try:
            return float(s)
        except ValueError:
            raise ValueError("invalid float value") from None


class BoolOption(Option):
    """1, yes or true; 0, no or false."""

    def parse(self, s: str) -> Any:
        yes = s.lower() in ("1", "yes", "true")
        if not yes and s.lower() not in ("0", "no", "false"):
            raise ValueError("invalid boolean value")
        return yes

    def tostring(self, value: Any) -> str:
        return str(int(bool(value)))


class ListOption(Option):
    """Words, separated by commas or white space."""

    def __init__(self, default: Any = None) -> None:
        super().__init__([] if default is None else default)

    def parse(self, s: str) -> Any:
        return s.replace(",", " ").split()

    def tostring(self, value: Any) -> str:
        return "\n".join(value)


class SelectionOption(Option):
    """One of some texts."""

    def __init__(self, default: Any = None, allowed: Collection[str] = ()) -> None:
        super().__init__(default)
        self.allowed = allowed

    def parse(self, s: str) -> Any:
        if s not in self.allowed:
            raise ValueError(f"expected one of {', '.join(self.allowed)}")
        return s


class UrlOption(Option):
    """A URL with one of some schemes. With allow_none, _none_ means None."""

    def __init__(self, default: Any = None, schemes: Collection[str] = _SCHEMES, allow_none: bool = False) -> None:
        super().__init__(default)
        self.schemes, self.allow_none = schemes, allow_none

    def parse(self, s: str) -> Any:
        s = s.strip()
        if self.allow_none and s.lower() == "_none_":
            return None
        if urlsplit(s).scheme not in self.schemes:
            raise ValueError(f"expected a URL that begins with one of {', '.join(self.schemes)}")
        return s

    def tostring(self, value: Any) -> str:
        return "_none_" if value is None else str(value)


class UrlListOption(ListOption):
    """A list of URLs."""

    def __init__(self, default: Any = None, schemes: Collection[str] = _SCHEMES) -> None:
        super().__init__(default)
        self.schemes = schemes

    def parse(self, s: str) -> Any:
        return list(map(UrlOption(schemes=self.schemes).parse, super().parse(s)))


class BytesOption(Option):
    """A size such as 512, 1.5k, 20M or 2G, in powers of 1024."""

    def parse(self, s: str) -> Any:
        power = {"k": 1, "m": 2, "g": 3}.get(s[-1:].lower(), 0)
        size = float(s[:-1] if power else s)
        if not 0 <= size < float("inf"):
            raise ValueError("expected a size such as 512 or 20M")
        return int(size * 1024**power)


class ThrottleOption(BytesOption):
    """A size, or a percentage, which becomes a float from 0 to 1."""

    def parse(self, s: str) -> Any:
        if not s.endswith("%"):
            return super().parse(s)
        share = float(s[:-1]) / 100
        if not 0 <= share <= 1:
            raise ValueError("expected a percentage from 0 to 100")
        return share


class _References(configparser.BasicInterpolation):
    """Expands %(name)s. Like Python 2, it leaves a percent sign in any other value alone."""

    def before_get(self, parser: Any, section: str, option: str, value: str, defaults: Any) -> str:
        return super().before_get(parser, section, option, value, defaults) if "%(" in value else value

    def before_set(self, parser: Any, section: str, option: str, value: str) -> str:
        return value


def _new_parser() -> configparser.ConfigParser:
    return configparser.ConfigParser(strict=False, inline_comment_prefixes=(";",), interpolation=_References())


class BaseConfig:
    """A section of a file. Subclasses declare its options as attributes."""

    def __init__(self) -> None:
        self.cfg = _new_parser()
        self._section = "main"

    def __str__(self) -> str:
        return "\n".join([f"[{self._section}]", *(f"{name}: {value!r}" for name, value in self.iteritems())])

    @classmethod
    def isoption(cls, name: str) -> bool:
        """Return whether the class declares this option."""
        return isinstance(getattr(cls, name, None), Option)

    @classmethod
    def optionobj(cls, name: str) -> Option:
        """Return the declaration of an option, or raise KeyError."""
        option = getattr(cls, name, None)
        if not isinstance(option, Option):
            raise KeyError(name)
        return option

    def iterkeys(self) -> Iterator[str]:
        """Yield the names of the options, sorted."""
        return filter(self.isoption, dir(type(self)))

    def iteritems(self) -> Iterator[tuple[str, Any]]:
        """Yield each option's name and value."""
        return ((name, getattr(self, name)) for name in self.iterkeys())

    # 2to3 rewrites the calls of the two methods above to these.
    def keys(self) -> list[str]:
        """Return the names of the options, sorted."""
        return list(self.iterkeys())

    def items(self) -> list[tuple[str, Any]]:
        """Return each option's name and value."""
        return list(self.iteritems())

    def populate(self, parser: configparser.ConfigParser, section: str, parent: BaseConfig | None = None) -> None:
        """Take the values that a section has."""
        self.cfg, self._section = parser, section
        for name in self.iterkeys():
            if parser.has_option(section, name):
                try:
                    setattr(self, name, parser.get(section, name))
                except ValueError as e:
                    raise ValueError(f"option {name}: {e}") from None
            elif parent is not None and self.optionobj(name).inherit:
                setattr(self, name, getattr(parent, name))

    def write(self, fileobj: IO[str], section: str | None = None, always: Collection[str] | None = ()) -> None:
        """Write what was read, the changed options, and those in always. None stands for all."""
        section = section or self._section
        if not self.cfg.has_section(section):
            self.cfg.add_section(section)
        for name, value in self.iteritems():
            option = self.optionobj(name)
            if value is None and not isinstance(option, UrlOption):
                self.cfg.remove_option(section, name)  # "None" would come back as a text.
            elif always is None or name in always or value != option.default or self.cfg.has_option(section, name):
                self.cfg.set(section, name, option.tostring(value))
        self.cfg.write(fileobj)

    def getConfigOption(self, option: str, default: Any = None) -> Any:
        """Return the value of an option, or default if there is no such option."""
        return getattr(self, option, default)

    def setConfigOption(self, option: str, value: Any) -> None:
        """Set the value of an option."""
        if not hasattr(self, option):
            raise ConfigError(f"No such option {option}")
        setattr(self, option, value)


_Config = TypeVar("_Config", bound=BaseConfig)


def read_config(config_file: str, BaseConfigDerived: type[_Config]) -> _Config:
    """Return the options in the section main of a file. Without the file, they have their defaults."""
    parser, config = _new_parser(), BaseConfigDerived()
    try:
        if os.path.exists(config_file):
            with open(config_file, encoding="utf-8-sig", errors="surrogateescape") as f:
                parser.read_file(f)
        config.populate(parser, "main")
    except configparser.ParsingError as e:  # Its own text quotes the line, which may have a password.
        line = getattr(e, "lineno", None) or e.errors[0][0]
        raise ConfigError(f"{config_file}:{line}: expected KEY = VALUE below a [main] line") from None
    except configparser.InterpolationError as e:
        raise ConfigError(f"{config_file}: option {e.option}: %(NAME)s must name another option") from None
    except ValueError as e:
        raise ValueError(f"{config_file}: {e}") from None
    return config
