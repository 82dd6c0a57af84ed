//! A name server for the nodes of a run.

use std::collections::HashMap;
use std::net::Ipv4Addr;

use casty::base::BoxError;
use tokio::net::UdpSocket;

use super::Said;
use super::words::say;

/// The length of the header of a DNS message. The question follows it.
const HEADER_BYTES: usize = 12;

/// The type and the class of an IPv4 address.
const ADDRESS_RECORD: [u8; 4] = [0, 1, 0, 1];

/// Answers queries at this address. Each record is written as `NAME=ADDRESS`.
pub(super) async fn serve_names(address: Ipv4Addr, records: &[String]) -> Result<(), BoxError> {
    let mut addresses = HashMap::new();
    for record in records {
        let (name, address) = record.split_once('=').ok_or("a record lacks `=`")?;
        addresses.insert(name, address.parse()?);
    }

    let socket = UdpSocket::bind((address, 53)).await?;
    say(&Said::Ready);

    let mut query = [0; 512];
    loop {
        let (length, sender) = socket.recv_from(&mut query).await?;
        if let Some(response) = respond(&query[..length], &addresses) {
            socket.send_to(&response, sender).await?;
        }
    }
}

/// Returns the response to a query, as in section 4.1 of RFC 1035, or `None` if the query is incomplete.
fn respond(query: &[u8], addresses: &HashMap<&str, Ipv4Addr>) -> Option<Vec<u8>> {
    let mut labels = Vec::new();
    let mut rest = query.get(HEADER_BYTES..)?;
    while let (length @ 1.., after) = rest.split_first()? {
        let (label, after) = after.split_at_checked(usize::from(*length))?;
        labels.push(String::from_utf8_lossy(label));
        rest = after;
    }
    let kind = rest.get(1..5)?;
    let question = &query[HEADER_BYTES..query.len() - rest.len() + 5];

    let known = addresses.get(labels.join(".").as_str());
    let answer = known.filter(|_| kind == ADDRESS_RECORD);
    let error_code = if known.is_some() { 0 } else { 3 };

    // The id of the query, the flags of an authoritative response, and the number of records in each section.
    let mut response = query[..2].to_vec();
    response.extend([0x85, 0x80 | error_code]);
    response.extend([0, 1, 0, u8::from(answer.is_some()), 0, 0, 0, 0]);
    response.extend(question);
    if let Some(address) = answer {
        // A pointer to the name in the question, the type, a lifetime of zero, and the four bytes.
        response.extend([0xc0, HEADER_BYTES as u8]);
        response.extend(ADDRESS_RECORD);
        response.extend([0, 0, 0, 0, 0, 4]);
        response.extend(address.octets());
    }
    Some(response)
}
