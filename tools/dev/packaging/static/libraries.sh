# shellcheck shell=bash
# Makes the archives that the static command needs beyond those of libdust.so, in the manner of ../standalone/libraries.sh.

# shellcheck source=tools/dev/packaging/standalone/libraries.sh
. "$(dirname "${BASH_SOURCE[0]}")/../standalone/libraries.sh"

# Debian's libgnutls.a needs p11-kit, which loads shared objects.
make_gnutls() {
    local out=$1 source=$1/gnutls
    fetch_patched gnutls28 "$source"
    # Debian's patches add files. Only the source's own macros are used: this machine's might not fit its libtool script.
    (cd "$source" && ACLOCAL="aclocal --system-acdir=$apt_state/none" autoreconf)
    configure_in "$source" --with-included-unistring --without-{p11-kit,idn,tpm,tpm2,zlib,brotli,zstd} \
        --disable-{nls,doc,tools,tests,cxx,guile,libdane,gcc-warnings,padlock,gost,ssl2-support,heartbeat-support} \
        --disable-{dtls-srtp-support,srp-authentication,anon-authentication} --with-default-trust-store-file=no
    make -C "$source/gl" -j"$(nproc)"
    make -C "$source/lib" -j"$(nproc)"
    cp "$source/lib/.libs/libgnutls.a" "$target_libdir"/lib{hogweed,nettle,gmp,tasn1}.a "$out/"
    describe "$out" gnutls "$(source_version "$source")" "" "$(echo "$out"/lib{gnutls,hogweed,nettle,gmp,tasn1}.a)"
    record_package "$out" libgnutls28-dev gnutls
    record_package "$out" libgmp-dev gmp
    record_package "$out" libtasn1-6-dev libtasn1
}

# Debian's libcurl.a needs a dozen libraries for protocols that dust does not speak. This one knows no place for CA
# certificates, so dust's own search decides.
make_curl() {
    local out=$1 source=$1/curl
    fetch_patched curl "$source"
    configure_in "$source" --with-gnutls --without-{ca-bundle,ca-path,ca-fallback} \
        --without-{zlib,brotli,zstd,libpsl,libgsasl,librtmp,libidn2,nghttp2,ngtcp2,nghttp3} \
        --disable-{ftp,file,ldap,ldaps,rtsp,dict,telnet,tftp,pop3,imap,smb,smtp,gopher,mqtt,ipfs,websockets} \
        --disable-{manual,docs,ntlm,tls-srp,cookies,doh,netrc,alt-svc,hsts,progress-meter}
    make -C "$source/lib" -j"$(nproc)"
    cp "$source"/lib/.libs/libcurl*.a "$out/libcurl.a"
    describe "$out" libcurl "$(source_version "$source")" "" "$(echo "$out"/lib{curl,gnutls,hogweed,nettle,gmp,tasn1}.a)"
    record_package "$out" libcurl4-openssl-dev curl
}

take_archives() {
    take_archive "$1" libsqlite3-dev sqlite3 libsqlite3.a sqlite
    take_archive "$1" libseccomp-dev libseccomp libseccomp.a libseccomp
    take_archive "$1" libmicrohttpd-dev libmicrohttpd libmicrohttpd.a libmicrohttpd
    take_archive "$1" libjson-c-dev json-c libjson-c.a json-c
    take_archive "$1" zlib1g-dev zlib libz.a zlib
    take_archive "$1" libzstd-dev libzstd libzstd.a zstd
    take_archive "$1" nettle-dev nettle libnettle.a nettle
}

# make_static_libraries OUT: all that the static command needs.
make_static_libraries() {
    make_libraries "$1"
    make_gnutls "$1"
    make_curl "$1"
    take_archives "$1"
}
