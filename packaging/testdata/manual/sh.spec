# On Debian, rpm's database lacks the shell that the scripts of a package need.
Name: sh
Version: 1
Release: 1
Summary: the system's shell
License: Apache-2.0
BuildArch: noarch
Provides: /bin/sh
%description
%files
