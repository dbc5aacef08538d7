name: local
addresses:
    - 127.0.0.1:23928
http: https://127.0.0.1:23929
ca: |
    -----BEGIN CERTIFICATE-----
    MIIByTCCAW+gAwIBAgIQUeTYiOJCVYzz+PNYsCquWjAKBggqhkjOPQQDAjBDMRkw
    FwYDVQQKExA1Nzc5Y2MxOTVhNDZiYTMxMSYwJAYDVQQDEx1tYXJnYXkgQ0Egb2Yg
    NTc3OWNjMTk1YTQ2YmEzMTAeFw0yNzAxMDgxNzU0MTdaFw0zNzAxMDUxODU0MTda
    MEMxGTAXBgNVBAoTEDU3NzljYzE5NWE0NmJhMzExJjAkBgNVBAMTHW1hcmdheSBD
    QSBvZiA1Nzc5Y2MxOTVhNDZiYTMxMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
    J8P2m/cg7Kw5fE6cA/VggMqqQmKCs0p8V8bIi32hJ6rykZh+p2Ry61NLhTyf4hlQ
    4uJhsVz/J/jvWQ2mKl/RaaNFMEMwDgYDVR0PAQH/BAQDAgEGMBIGA1UdEwEB/wQI
    MAYBAf8CAQAwHQYDVR0OBBYEFKuSYPd6CwTEW0IrwGDeMT8Fp7oaMAoGCCqGSM49
    BAMCA0gAMEUCIBzObEHbJKhWIjvGbLJWMjjPbuxVJ6In1w5RYPseCuN6AiEArODS
    a3z3rXfzkbKCN2pa5Z6Q7EnscWRZnrrZEeNollY=
    -----END CERTIFICATE-----
api_key: mgk_nrcrxuf3oz4kx6dz_bsw2rkdzkgjuoafoeftzs4gitbegx5j4cr327e34ytcom3yrc5xq
tenant: default
namespace: default
#margay schema_registry: {"url":"https://127.0.0.1:23927","builtin":true}
