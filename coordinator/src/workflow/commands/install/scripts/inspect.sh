# Prints what decides about the installation of an agent, and changes nothing.
field() { printf 'quorate-%s=%s\n' "$1" "$2"; }

ID='' ID_LIKE=''
# shellcheck source=/dev/null
if [ -e /etc/os-release ]; then . /etc/os-release; fi
case " $ID $ID_LIKE " in
*' fedora '* | *' rhel '*) form=rpm ;;
*) if command -v apt-get >/dev/null; then form=deb; else form=none; fi ;;
esac
field form "$form"
field machine "$(uname -m)"
field machine-id "$(cat /etc/machine-id 2>/dev/null)"
if [ -d /run/systemd/system ]; then field systemd yes; else field systemd no; fi

agent=missing
if command -v quorate-agent >/dev/null; then
    agent=$(systemctl is-active quorate-agent.service 2>/dev/null) || agent=stopped
    # shellcheck disable=SC2016  # dpkg-query expands it
    case $(dpkg-query --show --showformat '${db:Status-Status}' quorate-agent 2>/dev/null) in
    half-* | unpacked) agent=missing ;;
    esac
fi
field agent "$agent"

identity=$(quorate-agent check-config 2>/dev/null | sed -n 's/^identityFolder: //p')
chain=${identity:-/var/lib/quorate-agent/identity}/chain.pem
if [ -e "$chain" ]; then sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/s/^/quorate-chain=/p' "$chain"; fi
