name: local
addresses:
    - 127.0.0.1:16481
http: http://127.0.0.1:16482
ca: |
    -----BEGIN CERTIFICATE-----
    MIIByTCCAW+gAwIBAgIQQWoyMbJKEzfigSZ/pY77OzAKBggqhkjOPQQDAjBDMRkw
    FwYDVQQKExBkMzFmNzljNzkwMDQxOTM4MSYwJAYDVQQDEx1tYXJnYXkgQ0Egb2Yg
    ZDMxZjc5Yzc5MDA0MTkzODAeFw0yNzAxMDUxMjIwNThaFw0zNzAxMDIxMzIwNTha
    MEMxGTAXBgNVBAoTEGQzMWY3OWM3OTAwNDE5MzgxJjAkBgNVBAMTHW1hcmdheSBD
    QSBvZiBkMzFmNzljNzkwMDQxOTM4MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
    yMR5uZow+3P5W8mB/hgri//sVmh0Z7j0Rptj2YTVpp7j8j5htE/IGSYiqke6s296
    z7t1T3JKMSL6SCuz3LTRqqNFMEMwDgYDVR0PAQH/BAQDAgEGMBIGA1UdEwEB/wQI
    MAYBAf8CAQAwHQYDVR0OBBYEFOjWoVrV64wHDsZwIUGLDhrV4rT0MAoGCCqGSM49
    BAMCA0gAMEUCIQDJbmwxc7tyJySySp4QNMSsPmFEcyZe4QM3d2r79mbFAwIgORMy
    a6eC3NSTY3KwcfKT4z4GAG0z/m77YqjgPu8bxB0=
    -----END CERTIFICATE-----
api_key: mgk_6q6rde2zdng5lxm7_kktwwy2kx3kdcupxdqdpnhhr3lfqhhzfzimuzoyl27vom4bchzvq
tenant: default
namespace: default
#margay schema_registry: {"url":"http://127.0.0.1:16480","builtin":true}
