#!/bin/sh
# Creates a private certificate authority (CA) in the current directory, and issues certificates.
#
#   certificate.sh authority
#       Creates the CA's certificate, peers-ca.pem, and its private key, peers-ca.key.
#   certificate.sh server node.example 10.0.0.5
#       Creates a server certificate, node.example.pem, and its private key, node.example.key.
#       The certificate is valid for all the host names and IP addresses that you list.
#   certificate.sh client node1
#       Creates node1.pem, which contains a client certificate and its private key.
#
# The CA is valid for ten years. Server and client certificates are valid for one year. To renew
# one, run its command again.
#
# Keep the `keyUsage` and key identifier extensions if you edit this script. On Python 3.13 and
# later, a node rejects a certificate chain without them.
set -eu
umask 077

fail() {
    echo "$*" >&2
    exit 1
}

work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

# Usage: issue NAME EXTENSIONS OPTION…
# Creates a private key and a certificate in $work. The options are passed to `openssl x509`.
issue() {
    printf '%s\n' subjectKeyIdentifier=hash "$2" > "$work/extensions"
    # Truncate the common name to its limit of 64 characters. That is safe, because clients check
    # `subjectAltName` instead.
    openssl req -new -newkey rsa:3072 -nodes -subj "/CN=$(printf %.64s "$1")" \
        -keyout "$work/key" -out "$work/request"
    shift 2
    openssl x509 -req -in "$work/request" -extfile "$work/extensions" -out "$work/certificate" "$@"
}

# Usage: sign NAME EXTENSIONS
# Creates a private key and a certificate in $work, and signs the certificate with the CA.
sign() {
    [ -e peers-ca.key ] || fail "No peers-ca.key here: first run $0 authority"
    [ "$1" != peers-ca ] || fail "peers-ca is the name of the authority"
    issue "$1" "authorityKeyIdentifier=keyid
        basicConstraints=critical,CA:FALSE
        keyUsage=critical,digitalSignature,keyEncipherment
        $2" -days 365 -CA peers-ca.pem -CAkey peers-ca.key -CAcreateserial
}

case "${1-} $#" in
"authority 1")
    [ ! -e peers-ca.key ] || fail "peers-ca.key exists: make a new authority in another directory"
    issue "gossip peers" "basicConstraints=critical,CA:TRUE
        keyUsage=critical,keyCertSign,cRLSign" -days 3650 -signkey "$work/key"
    install -m 0600 "$work/key" peers-ca.key
    install -m 0644 "$work/certificate" peers-ca.pem
    ;;
"server "[2-9] | "server "??)
    shift
    ! grep -qs "PRIVATE KEY" "./$1.pem" || fail "$1.pem belongs to a client: choose another name"
    names=
    for name; do
        case $name in
        *:*) names="$names,IP:$name" ;;
        *[!0-9.]*) names="$names,DNS:$name" ;;
        *) names="$names,IP:$name" ;;
        esac
    done
    sign "$1" "extendedKeyUsage=serverAuth
        subjectAltName=${names#,}"
    install -m 0600 "$work/key" "$1.key"
    install -m 0644 "$work/certificate" "$1.pem"
    ;;
"client 2")
    [ ! -e "$2.key" ] || fail "$2.pem belongs to a server: choose another name"
    sign "$2" extendedKeyUsage=clientAuth
    cat "$work/key" "$work/certificate" > "$work/both"
    install -m 0600 "$work/both" "$2.pem"
    ;;
*)
    fail "Usage: $0 authority | server NAME [NAME…] | client NAME"
    ;;
esac
