//! Generates tonic's client and server for one method, which returns its argument.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    let method = Method::builder()
        .name("echo")
        .route_name("Echo")
        .input_type("crate::peers::Text")
        .output_type("crate::peers::Text")
        .codec_path("tonic_prost::ProstCodec");
    let service = Service::builder().name("Echo").package("bench").method(method.build());
    Builder::new().compile(&[service.build()]);
}
