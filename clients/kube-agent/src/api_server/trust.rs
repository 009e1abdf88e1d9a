//! The check of the API server's certificate, with the verdicts of kubelet and kube-proxy.

use std::path::{Path, PathBuf};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The certificates that the cluster gives its pods; read for each handshake, because they can be rotated
#[derive(Debug)]
pub(super) struct Authorities {
    file: PathBuf,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Authorities {
    #[expect(
        deprecated,
        reason = "the provider with post-quantum algorithms would add AWS-LC to the build"
    )]
    pub(super) fn in_file(file: &Path) -> Self {
        Self {
            file: file.to_owned(),
            algorithms: rustls::crypto::ring::default_provider().signature_verification_algorithms,
        }
    }

    fn read(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let certificates = CertificateDer::pem_file_iter(&self.file).and_then(Iterator::collect);
        certificates.map_err(|error| Error::General(format!("cannot read {}: {error}", self.file.display())))
    }
}

impl ServerCertVerifier for Authorities {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trusted = self.read()?;
        let is_trusted_itself = trusted.iter().any(|authority| authority == end_entity);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted);
        let server = ParsedCertificate::try_from(end_entity)?;
        match verify_server_cert_signed_by_trust_anchor(
            &server,
            &roots,
            intermediates,
            now,
            self.algorithms.all,
        ) {
            // webpki refuses the certificate of an authority for a server, after it has checked the dates.
            Err(Error::InvalidCertificate(CertificateError::Other(_))) if is_trusted_itself => {}
            verified => verified?,
        }
        verify_server_name(&server, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Self-signed certificates of authorities for 10.96.0.1, valid from the end of 2026 for ten years
    const TRUSTED: &str = include_str!("trusted.pem");
    const STRANGER: &str = include_str!("stranger.pem");

    #[test]
    fn accepts_an_authority_as_the_server_only_if_it_is_trusted_current_and_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, TRUSTED).unwrap();
        let authorities = Authorities::in_file(file.path());
        for (pem, name, year, is_accepted) in [
            (TRUSTED, "10.96.0.1", 2030, true),
            (TRUSTED, "10.96.0.2", 2030, false),
            (TRUSTED, "10.96.0.1", 2040, false),
            (STRANGER, "10.96.0.1", 2030, false),
        ] {
            let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
            let verdict =
                authorities.verify_server_cert(&certificate, &[], &name.try_into().unwrap(), &[], now);
            assert_eq!(verdict.is_ok(), is_accepted, "{name} in {year}: {verdict:?}");
        }
    }
}
