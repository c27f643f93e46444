//! Sets the functions of the node that a replica calls for what this crate must not know: queries of plugins, the
//! cluster's authority, and certificates.

use super::{
    handle::{CertificateWarner, Enroller, Replica},
    pipeline::Reader,
};

// The first function of each kind counts. A second one would be the same node's.
impl Replica {
    /// Answers reads between writes with this function, from now on; without one they are logged. A second call has no
    /// effect.
    pub fn answer_reads(&self, reader: Reader) {
        let _ = self.inner.hooks.reader.set(reader);
    }

    /// Answers requests that other nodes pass on with this function, from now on. A second call has no effect.
    pub fn answer_enrollments(&self, enroller: Enroller) {
        let _ = self.inner.hooks.enroller.set(enroller);
    }

    /// Asks this function about this node's certificates, from now on. A second call has no effect.
    pub fn answer_certificate_warnings(&self, warner: CertificateWarner) {
        let _ = self.inner.hooks.certificate_warner.set(warner);
    }
}
